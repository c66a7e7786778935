# Every check of the project is a target here; .ci/run is made of them and of nothing else.
SHELL       := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
MAKEFLAGS   += --no-print-directory
.DEFAULT_GOAL := help
.PHONY: help demo test props compat sim explore replay mutants conform cluster bench allocs cover dashboard docs lint fuzz ci

SEEDS    ?= 200
CHECKS   ?= 20000
FUZZTIME ?= 20s
QUICK    ?=
export QUICK

help:        ## this list
	@grep -hE '^[a-z]+: +##' $(MAKEFILE_LIST) | sed -E 's/: +## /\t/' | expand -t 12

demo:        ## transfers money on a simulated cluster under faults, and checks every answer (10 s)
	@echo "demo: compiling, which takes a few minutes the first time"
	@go build -o out/ ./cmd/tikvx
	@echo "demo: 16 clients transfer money for 5 seconds while faults happen; then every answer is checked"
	@out/tikvx demo

# PLAIN and SERIAL packages run one goroutine at a time: the race detector would find nothing there, and with the counters
# of coverage it makes simulated runs up to forty times slower. The walls of adapters/sim and simtest, which makes
# goroutines take turns, are tested in both ways. Allocation gates mean nothing under either: they have their own target.
ROOT     := github.com/tikvx/tikvx
PACKAGES  = $(eval PACKAGES := $(shell go list ./...))$(PACKAGES)
LIBRARY   = $(filter-out %/smtest %/porttest,$(call below,ports core app adapters) $(filter $(ROOT),$(PACKAGES)))
PURE      = $(filter-out %/smtest %/porttest,$(call below,ports core))
SIMULATED = $(filter-out %/serve,$(call below,adapters/sim))
below     = $(filter $(foreach l,$1,$(ROOT)/$l $(ROOT)/$l/%),$(PACKAGES))

PLAIN     = $(call below,ports core tests/arch tests/parity tests/cover tests/rootpage tests/mutants tests/platforms)
SERIAL    = $(SIMULATED) $(call below,examples/counter examples/jobqueue examples/receipt examples/transfer proptest \
            examples/receipt tests/conform tests/guarantees tests/linear tests/simrun)
RACED     = $(filter-out $(PLAIN) $(SERIAL) $(ROOT)/tests/allocs,$(PACKAGES))

comma    := ,
space    := $(subst ,, )
COVER     = -coverpkg=$(subst $(space),$(comma),$(strip $1)) -coverprofile
SHORT     = sed -uE -e '/^coverage: |^\t.*coverage: 0\.0%/d' -e 's/[[:space:]]+coverage: .*//'

test:        ## vet, unit, architecture, property and conformance tests; leaves out/cover.out
	@mkdir -p out
	@echo "test: compiling and go vet, which take several minutes the first time"
	@go vet ./...
	@echo "test: $(words $(PLAIN)) packages of the core, checks of the architecture"
	@go test $(call COVER,$(PURE))=out/cover-plain.out $(PLAIN) | $(SHORT)
	@echo "test: $(words $(SERIAL)) packages on simulated clusters"
	@go test $(call COVER,$(PURE) $(SIMULATED) $(call below,app))=out/cover-serial.out $(SERIAL) | $(SHORT)
	@echo "test: $(words $(RACED)) packages with the race detector, which are compiled for it first"
	@go test -race -run '^TestWall' ./adapters/sim
	@go test -race ./adapters/sim/simtest
	@go test -race $(call COVER,$(filter-out %/simtest,$(LIBRARY)))=out/cover-raced.out $(RACED) | $(SHORT)
	@cat out/cover-{plain,serial,raced}.out > out/cover.out
	@echo "test: ok packages=$(words $(PLAIN) $(SERIAL) $(RACED))"

props:       ## random sequences of public calls, compared with a model: make props CHECKS=20000; SEED=7 repeats a run
	@go test -count=1 -timeout 0 -run '^Test(Transactions|Locks|Raw)$$' ./proptest \
	  -rapid.checks=$(CHECKS) -rapid.seed=$${SEED:-0}
	@echo "props: ok checks=$(CHECKS)"

compat:      ## programs, files and names of released versions still work
	@go -C tests/compat test -count=1 ./...
	@echo "compat: ok packages=$$(go -C tests/compat list ./... | grep -c .) names=$$(grep -c . tests/compat/api/api.txt)"

sim:         ## simulated workloads with all faults: make sim SEEDS=200
	@go run ./tests/simrun -seeds $(SEEDS)

explore:     ## every behaviour of small configurations, exhaustively; QUICK=1 is the short form
	@go run ./tests/explore

replay:      ## one simulated run again, with its trace: make replay SEED=7
	@: $${SEED:?make replay SEED=…}; go run ./tests/simrun -replay "$$SEED"

mutants:     ## mutation tests: bugs of other TiKV clients are found when this one has them; QUICK=1 is the short form
	@go run ./tests/mutants

conform:     ## the same scripts on the simulated store and on other implementations; then client-go on the simulated cluster
	@go -C tests/cluster test -count=1 -run '^Test(Await|Limit|Origin|Refuse)' ./rig ./bench ./conform
	@go -C tests/cluster/storeserver test -count=1 ./...
	@go run ./tests/both
	@go -C tests/cluster run ./conform

cluster:     ## builds and starts real servers, runs end-to-end tests and a bank on them; QUICK=1 is the short form
	@go -C tests/cluster run ./run

bench:       ## this client, client-go and the hand-written limit on the same real servers
	@go -C tests/cluster run ./bench

allocs:      ## allocation gates above the wire
	@go test -count=1 -run '^TestAllocs' ./tests/allocs/... && echo "allocs: ok"

cover:       ## coverage of the library from the profile that `make test` left
	@go run ./tests/cover -total 85 -core 95 out/cover.out

dashboard:   ## queries of the Grafana dashboard, compared with the metrics of a running client
	@go -C tests/dashboard run .

docs:        ## code and links of the pages, and whether the page for client-go's users names all of it
	@go run ./tests/docs

lint:        ## gofmt, vet, staticcheck, exhaustive switches, other platforms, tidy module files
	@tests/lint/run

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
