// Package run executes simulated runs. A seed selects some scenarios (scenario_*.go), and each runs on a cluster of its
// own: it injects faults, heals the cluster and checks the results. The seed determines everything. Package verdict
// says when runs fail.
package run

import (
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/tests/simrun/load"
	"github.com/tikvx/tikvx/tests/simrun/monitor"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// scenario is a kind of run. One seed in oneIn selects it.
type scenario struct {
	name  string
	oneIn int
	run   func(*trial)
}

var scenarios = []scenario{
	{"workload", 1, runAnyWorkload},
	{"pairs", 1, runPairs},
	{"unhealthy", 1, runUnhealthy},
	{"watch", 1, runWatch},
	{"watch-stall", 11, runWatchStall},
	{"hot-reads", 4, runHotReads},
	{"hot-writes", 4, runHotWrites},
	{"batches", 4, runBatches},
	{"foreign", 4, runForeign},
	{"lasting-fault", 4, runLastingFault},
	{"deadlocks", 4, runDeadlocks},
	{"contenders", 5, runContenders},
	{"admin", 8, runAdmin},
	{"admin-locks", 8, runAdminLocks},
	{"gc-outcome", 8, runGCOutcome},
	{"gc-race", 8, runGCRace},
	{"splits", 8, runSplits},
	{"keyspaces", 8, runKeyspaces},
	{"direct", 8, runDirect},
	{"full-store", 8, runFullStore},
	{"ranges", 8, runRanges},
	{"recovery", 8, runRecovery},
	{"long-lived", 8, runLongLived},
	{"lease", 11, runLease},
	{"lease-slowness", 11, runLeaseSlowness},
	{"tables", 11, runTables},
	{"feeds", 11, runFeeds},
	{"dumps", 11, runDumps},
}

// Report is the result of a run.
type Report struct {
	verdict.Findings
	Scenario string
	Seed     uint64
	// Subject is the name of the workload that the run has drawn, or else that of the scenario.
	Subject string
	// Settings names the shape of the cluster and the features that the run has drawn. Dealt describes its faults.
	Settings []string
	Dealt    string
	Tally    load.Tally
	Counts   sim.Counts
	Events   uint64
	Hash     uint64
	// Marks and Triples are the run's coverage. Needed counts the requests that committed transactions sent.
	Marks   Marks
	Triples Coverage
	Needed  monitor.Amplification
}

// Names returns the names that [Run] accepts: those of the scenarios, and those of the workloads.
func Names() (names []string) {
	for _, s := range scenarios {
		names = append(names, s.name)
	}
	for _, w := range workloads {
		names = append(names, w.create().Name())
	}
	return names
}

// Selected returns the scenarios of a seed. If only is not empty, every seed runs that one instead.
func Selected(seed uint64, only string) (names []string) {
	if only != "" {
		return []string{only}
	}
	for _, s := range scenarios {
		if stream(seed, "select "+s.name).IntN(s.oneIn) == 0 {
			names = append(names, s.name)
		}
	}
	return names
}

// Run runs a scenario or a workload with a seed. trace may be nil. It panics if name is not one of [Names].
func Run(name string, seed uint64, trace io.Writer) Report {
	t := newTrial(name, seed)
	t.trace = trace
	return t.run()
}

func (t *trial) run() Report {
	if i := slices.Index(Names(), t.Scenario); i < len(scenarios) {
		scenarios[i].run(t)
	} else {
		runWorkload(t, workloads[i-len(scenarios)])
	}
	return t.finish()
}

// stream returns the random numbers of a seed for one purpose. The streams are independent, so that every setting meets
// every other, and a new scenario changes no run of another.
func stream(seed uint64, purpose string) *rand.Rand {
	return rand.New(rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, purpose, "/", seed))))
}
