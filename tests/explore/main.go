// Command explore runs the model checker on the configurations of adapters/sim/explore, and compares the numbers of
// states with that package's testdata/states.tsv. It then does the same for tests/support/watchmodel. QUICK=1 skips the
// large configurations. A violation, or a count that package statecount rejects, fails the run, but does not end it.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/explore"
	"github.com/tikvx/tikvx/tests/support/processor"
)

// maxTranscriptStates limits the number of states that the search for a shortest counterexample visits.
const maxTranscriptStates = 3_000_000

// heavyStates is the number of states above which a configuration is searched alone, because it needs gigabytes.
const heavyStates = 1_000_000

// options holds the flags.
type options struct {
	quick, update, blind bool
	only, table, why     string
	part                 int
}

func main() {
	var o options
	flag.BoolVar(&o.quick, "quick", os.Getenv("QUICK") != "", "leave out the large configurations")
	flag.StringVar(&o.only, "only", "", "search only configurations whose name contains this")
	flag.IntVar(&o.part, "part", 0, "search only this seventh of the configurations, from 1 to 7")
	flag.StringVar(&o.table, "table", "adapters/sim/explore/testdata/states.tsv", "the committed numbers of states")
	flag.BoolVar(&o.update, "update", false, "write the numbers of states to the table")
	flag.StringVar(&o.why, "why", "", "with -update, the explanation of each changed number")
	flag.BoolVar(&o.blind, "blind", false, "do not compare the numbers of states: violations only")
	flag.Parse()
	if err := run(o); err != nil {
		fmt.Println("explore: FAILED:", err)
		os.Exit(1)
	}
}

func run(o options) error {
	table, err := readCounts(o.table, o)
	if err != nil {
		return err
	}
	configs, err := selectPart(explore.Configurations(o.quick), table.rows, o.part)
	if err != nil {
		return err
	}
	configs = slices.DeleteFunc(configs, func(c explore.Config) bool { return !strings.Contains(c.Name, o.only) })
	results := search(configs, table)
	// The rate is per second of CPU time, so machine load does not affect it. It does not include
	// tests/support/watchmodel.
	seconds := max(processor.Time(), 1).Seconds()
	watches, err := searchWatches(o)
	if err = errors.Join(report(configs, results), table.err, findAnomalies(o.only), err); err != nil {
		return err
	}
	var states int
	var transitions uint64
	for _, r := range results {
		states, transitions = states+r.States, transitions+r.Transitions
	}
	for _, r := range watches {
		states += r.States
	}
	fmt.Printf("explore: ok configs=%d states=%d transitions/s=%.0f\n", len(results)+len(watches), states,
		float64(transitions)/seconds)
	return nil
}

// findAnomalies searches the configurations in which the checker must find a history without a serial order, and prints
// a line for each. It fails if the checker finds none.
func findAnomalies(only string) error {
	for _, c := range explore.Anomalies() {
		if !strings.Contains(c.Name, only) {
			continue
		}
		r := explore.New(c).Run()
		if r.Violation != explore.NoSerialOrder {
			return fmt.Errorf("%s: the anomaly was not found: the violation is %q", c.Name, r.Violation)
		}
		fmt.Printf("%-52s %10d anomaly found\n", c.Name, r.States)
	}
	return nil
}

// search checks the configurations in parallel, one per processor, and prints a line for each. Configurations that need
// much memory, according to the table, run sequentially.
func search(configs []explore.Config, table *counts) []explore.Result {
	fmt.Printf("%-52s %10s %7s %12s %6s %8s\n", "configuration", "states", "ends", "transitions", "depth", "time")
	var light, heavy []int
	for i := range configs {
		if table.rows.States(configs[i].Name) > heavyStates {
			heavy = append(heavy, i)
		} else {
			light = append(light, i)
		}
	}
	results := make([]explore.Result, len(configs))
	inParallel(runtime.GOMAXPROCS(0), light, configs, results, table)
	inParallel(1, heavy, configs, results, table)
	return results
}

func inParallel(n int, which []int, configs []explore.Config, results []explore.Result, table *counts) {
	var printing sync.Mutex
	var workers sync.WaitGroup
	next := make(chan int)
	for range n {
		workers.Go(func() {
			for i := range next {
				r := explore.New(configs[i]).Run()
				results[i] = r
				printing.Lock()
				printLine(configs[i].Name, r.States, r.Ends, r.Transitions, r.Depth, r.Elapsed)
				if r.Exhausted {
					table.record(configs[i].Name, r.States, r.Ends)
				}
				printing.Unlock()
			}
		})
	}
	for _, i := range which {
		next <- i
	}
	close(next)
	workers.Wait()
}

func printLine(name string, states, ends int, transitions uint64, depth int, elapsed time.Duration) {
	fmt.Printf("%-52s %10d %7d %12d %6d %8s\n", name, states, ends, transitions, depth, elapsed.Round(time.Millisecond))
}

// showCounterexample prints a shortest path to a violation, and writes its picture.
func showCounterexample(config explore.Config) {
	x := explore.New(config)
	transcript := x.Shortest(maxTranscriptStates)
	if fmt.Println(transcript); transcript == "" {
		return
	}
	path := ""
	picture, err := x.Picture(transcript)
	if err == nil {
		path, err = picture.WriteTemp()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "explore: no picture:", err)
		return
	}
	fmt.Fprintln(os.Stderr, "explore: picture", path)
}

// report prints a transcript for each violation and returns the failures.
func report(configs []explore.Config, results []explore.Result) error {
	var failures []error
	for i, r := range results {
		switch name := configs[i].Name; {
		case r.Violation != "":
			failures = append(failures, fmt.Errorf("%s: %s", name, r.Violation))
			showCounterexample(configs[i])
		case !r.Exhausted:
			failures = append(failures, fmt.Errorf("%s: not exhausted after %d states", name, r.States))
		}
	}
	return errors.Join(failures...)
}
