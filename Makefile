# Every check of the project is a target here; .ci/run is made of them and of nothing else.
SHELL       := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
MAKEFLAGS   += --no-print-directory
.DEFAULT_GOAL := help
.PHONY: help demo test test-serial test-raced props compat sim explore replay mutants conform pages picture clients dropin cluster bench allocs cover dashboard docs lint fuzz ci

SEEDS    ?= 200
CHECKS   ?= 20000
FUZZTIME ?= 20s
QUICK    ?=
# cluster and bench: the paths of a real tikv-server and pd-server, in place of the rig's; the steps or operations to run.
TIKV_SERVER ?=
PD_SERVER   ?=
ONLY        ?=
export QUICK TIKV_SERVER PD_SERVER ONLY

help:        ## this list
	@grep -hE '^[a-z]+: +##' $(MAKEFILE_LIST) | sed -E 's/: +## /\t/' | expand -t 12

demo:        ## transfers money on a simulated cluster under faults, and checks every answer (10 s)
	@echo "demo: compiling, which takes a few minutes the first time"
	@go build -o out/ ./cmd/tikvx
	@echo "demo: 16 clients transfer money for 5 seconds while faults happen; then every answer is checked"
	@out/tikvx demo

# SERIAL packages run one goroutine at a time: the race detector would find nothing there, and makes simulated runs many
# times slower. The walls of adapters/sim and simtest, which makes goroutines take turns, are tested in both ways, and
# so is adapters/dial, which makes raw system calls only without the race detector.
# Allocation gates mean nothing under the race detector or with coverage: they have their own target.
ROOT     := github.com/tikvx/tikvx
PACKAGES  = $(eval PACKAGES := $(filter-out $(ROOT)/tests/allocs,$(shell go list ./...)))$(PACKAGES)
LIBRARY   = $(filter-out %/smtest %/porttest,$(call below,ports core app adapters) $(filter $(ROOT),$(PACKAGES)))
below     = $(filter $(foreach l,$1,$(ROOT)/$l $(ROOT)/$l/%),$(PACKAGES))

SERIAL    = $(filter-out %/serve,$(call below,ports core adapters/sim proptest \
            $(addprefix examples/,counter election jobqueue receipt transfer) \
            $(addprefix tests/,arch client conform mutants parity simrun tools/cover tools/platforms tools/rootpage)))
RACED     = $(filter-out $(SERIAL),$(PACKAGES))

comma    := ,
space    := $(subst ,, )
# Compiler, linker and tests allocate much and keep little.
GOTEST   := GOGC=$${GOGC:-300} go test -vet=off

test:        ## vet, unit, architecture, property and conformance tests
	@echo "test: compiling and go vet, which take several minutes the first time"
	@go vet ./...
	@echo "test: $(words $(SERIAL)) packages, and beside them $(words $(RACED)) with the race detector"
	@$(MAKE) -j 2 test-serial test-raced
	@echo "test: ok packages=$(words $(PACKAGES))"

test-serial:
	@$(GOTEST) $(SERIAL) ./adapters/dial
	@go -C tests/workload test ./...

# These tests mostly wait for sockets and timers.
test-raced:
	@$(GOTEST) -race $(RACED) ./adapters/sim/simtest
	@$(GOTEST) -race -run '^TestWall' ./adapters/sim

props:       ## random sequences of public calls, compared with a model: make props CHECKS=20000; SEED=7 repeats a run
	@go test -count=1 -timeout 0 -run '^Test(Transactions|Locks|Raw|Concurrent|Pairs|RecipesMakeProgress)$$' ./proptest \
	  -rapid.checks=$(CHECKS) -rapid.seed=$${SEED:-0}
	@echo "props: ok checks=$(CHECKS)"

compat:      ## programs, files and names of released versions still work
	@go -C tests/compat test -count=1 ./...
	@echo "compat: ok packages=$$(go -C tests/compat list ./... | grep -c .) names=$$(grep -c . tests/compat/api/api.txt)"

sim:         ## simulated workloads with all faults: make sim SEEDS=200
	@go run ./tests/simrun -seeds $(SEEDS)

explore:     ## every behaviour of small configurations, exhaustively; QUICK=1 is the short form
	@go run ./tests/explore

replay:      ## one simulated run again, with its trace and its picture: make replay SEED=7
	@: $${SEED:?make replay SEED=…}; go run ./tests/simrun -replay "$$SEED"

mutants:     ## mutation tests: bugs of other TiKV clients are found when this one has them; QUICK=1 is the short form
	@go run ./tests/mutants

conform:     ## the same scripts on the simulated store and on other implementations
	@go -C tests/cluster test -count=1 -timeout 30m -run '^Test(Await|Limit|Origin|Refuse|Servers|Settings|Panics|Report)' ./rig ./bench ./conform
	@go -C tests/cluster/storeserver test -count=1 ./...
	@go run ./tests/tools/both
	@go -C tests/cluster run ./conform

pages:       ## the web pages in headless Chromium, from PATH or CHROMIUM=PATH; leaves screenshots in out/pages
	@go -C tests/pages test -vet=off -count=1 .
	@echo "pages: ok"

picture:     ## draws the README's picture of a failing run anew; needs Chromium
	@go -C tests/pages test -vet=off -count=1 -run Election . -readme
	@echo "picture: ok docs/failing-run.png"

clients:     ## client-go, Python's and Java's clients on tikvx serve; a language without its tools is left out, unless REQUIRE_CLIENTS=1
	@go run ./tests/clients

dropin:      ## the module clientgo: its own tests, then one program on it and on client-go, in both generations of the API
	@go -C clientgo test -vet=off ./...
	@go -C clientgo test -vet=off -tags valueentry ./...
	@go run ./tests/dropin

cluster:     ## end-to-end tests and faults on the rig, or on TIKV_SERVER=PATH PD_SERVER=PATH; QUICK=1 is the short form, ONLY=STEP one step
	@go -C tests/cluster run ./run

bench:       ## this client, client-go and the hand-written limit on the same servers; the variables of cluster, and BENCHFLAGS='-rounds 3 -stores 3'
	@go -C tests/cluster run ./bench $(BENCHFLAGS)

allocs:      ## allocation gates above the wire
	@go test -count=1 -run '^TestAllocs' ./tests/allocs/... && echo "allocs: ok"

cover:       ## runs the tests without the race detector, and judges the coverage of the library; QUICK=1 runs only the library's own tests and the scenarios; leaves out/cover.out
	@mkdir -p out
	@$(GOTEST) -p 3 -coverpkg=$(subst $(space),$(comma),$(strip $(LIBRARY))) -coverprofile=out/cover.out \
	  $(if $(QUICK),$(LIBRARY) $(ROOT)/tests/client,$(PACKAGES)) \
	  | sed -uE -e '/^coverage: |^\t.*coverage: 0\.0%/d' -e 's/[[:space:]]+coverage: .*//'
	@go run ./tests/tools/cover -total 85 -core 95 out/cover.out

dashboard:   ## queries of the Grafana dashboard, compared with the metrics of a running client
	@go -C tests/tools/dashboard run .

docs:        ## code and links of the pages, and whether the page for client-go's users names all of it
	@go run ./tests/tools/docs

lint:        ## gofmt, vet, staticcheck, exhaustive switches, other platforms, tidy module files
	@tests/tools/lint/run

fuzz:        ## every fuzz target for FUZZTIME each, twelve targets at most
	@dirs=$$(go list -f '{{.Dir}}' ./...); n=0; \
	while IFS=: read -r file decl; do \
	  n=$$((n + 1)); name=$${decl#func }; \
	  (( n <= 12 )) || { echo "fuzz: more than 12 targets"; exit 1; }; \
	  go test -run '^$$' -fuzz "^$$name\$$" -fuzztime $(FUZZTIME) "$$(dirname "$$file")" > out/fuzz.log 2>&1 \
	    && ! grep -q 'no fuzz tests' out/fuzz.log || { cat out/fuzz.log; echo "fuzz: FAILED $$name"; exit 1; }; \
	  echo "ok  $$name $$(tail -n 1 out/fuzz.log | cut -f 3)"; \
	done < <(mkdir -p out; grep -HEo '^func Fuzz\w+' $$(find $$dirs -maxdepth 1 -name '*_test.go') || true); \
	(( n > 0 )) || { echo "fuzz: no target found"; exit 1; }; \
	echo "fuzz: ok targets=$$n time=$(FUZZTIME)"

ci:          ## what has to pass before a change is merged
	@.ci/run
