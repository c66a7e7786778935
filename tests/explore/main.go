// Command explore runs the model checker on the configurations of adapters/sim/explore, and compares the numbers of
// states with that package's testdata/states.tsv. It then does the same for tests/watchmodel. QUICK=1 skips the
// large configurations.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/explore"
	"github.com/tikvx/tikvx/adapters/sim/explore/ledger"
	"github.com/tikvx/tikvx/tests/support/processor"
)

// maxTranscriptStates limits the number of states that the search for a shortest counterexample visits.
const maxTranscriptStates = 3_000_000

// heavyStates is the number of states above which a configuration is searched alone, because it needs gigabytes.
const heavyStates = 1_000_000

func main() {
	quick := flag.Bool("quick", os.Getenv("QUICK") != "", "leave out the large configurations")
	only := flag.String("only", "", "search only configurations whose name contains this")
	table := flag.String("table", "adapters/sim/explore/testdata/states.tsv", "the committed numbers of states")
	update := flag.Bool("update", false, "write the numbers of states to the table")
	blind := flag.Bool("blind", false, "do not compare the numbers of states: violations only")
	flag.Parse()
	if err := run(*quick, *only, *table, *update, *blind); err != nil {
		fmt.Println("explore: FAILED:", err)
		os.Exit(1)
	}
}

func run(quick bool, only, path string, update, blind bool) error {
	rows, err := ledger.Read(path)
	if err != nil {
		return err
	}
	var configs []explore.Config
	for _, c := range explore.Configurations(quick) {
		if strings.Contains(c.Name, only) {
			configs = append(configs, c)
		}
	}
	results := search(configs, rows)
	if update {
		for i, r := range results {
			if r.Exhausted {
				rows.Set(configs[i].Name, r.States, r.Ends)
			}
		}
		if err := rows.Write(path); err != nil {
			return err
		}
	}
	if blind {
		rows = nil
	}
	// The rate is per second of CPU time, so machine load does not affect it. It does not include tests/watchmodel.
	seconds := max(processor.Time(), 1).Seconds()
	watches, err := searchWatches(quick, only, update, blind)
	if err = errors.Join(report(configs, results, rows), findAnomalies(only), err); err != nil {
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
func search(configs []explore.Config, rows *ledger.Table) []explore.Result {
	fmt.Printf("%-52s %10s %7s %12s %6s %8s\n", "configuration", "states", "ends", "transitions", "depth", "time")
	var light, heavy []int
	for i := range configs {
		if rows.States(configs[i].Name) > heavyStates {
			heavy = append(heavy, i)
		} else {
			light = append(light, i)
		}
	}
	results := make([]explore.Result, len(configs))
	inParallel(runtime.GOMAXPROCS(0), light, configs, results)
	inParallel(1, heavy, configs, results)
	return results
}

func inParallel(n int, which []int, configs []explore.Config, results []explore.Result) {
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

// report prints a transcript for each violation and returns the failures. If rows is nil, it does not compare the
// numbers of states.
func report(configs []explore.Config, results []explore.Result, rows *ledger.Table) error {
	var failures []error
	for i, r := range results {
		switch name := configs[i].Name; {
		case r.Violation != "":
			failures = append(failures, fmt.Errorf("%s: %s", name, r.Violation))
			showCounterexample(configs[i])
		case !r.Exhausted:
			failures = append(failures, fmt.Errorf("%s: not exhausted after %d states", name, r.States))
		case rows != nil:
			if wrong := rows.Check(name, r.States, r.Ends); wrong != "" {
				failures = append(failures, fmt.Errorf("%s: %s", name, wrong))
			}
		}
	}
	return errors.Join(failures...)
}
