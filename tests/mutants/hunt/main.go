// Command hunt runs simulator seeds in sequence until one fails. The mutation tests run it for each mutant.
//
// Its last line is "killed seed=N in W by: violation" with exit status 1, or "survived seeds=N". A run also fails if it
// panics, hangs or uses too much memory. If the rate of a lapse is excessive instead, the line is "killed seeds=N by:
// rate", where N counts the seeds so far.
package main

import (
	"flag"
	"fmt"
	"math"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"time"

	"github.com/tikvx/tikvx/tests/simrun/run"
)

// maxMemory is more than any run of a correct client needs.
const maxMemory = 1 << 30

func main() {
	first := flag.Uint64("first", 1, "first seed")
	seeds := flag.Uint64("seeds", math.MaxUint32, "number of seeds")
	limit := flag.Duration("time", time.Minute, "time after which no new seed is started")
	maxTime := flag.Duration("timeout", 20*time.Second, "time limit of one seed")
	only := flag.String("only", "", "run only this scenario or workload")
	flag.Parse()
	debug.SetGCPercent(400)
	end, sum := time.Now().Add(*limit), run.NewSweep()
	seed := *first
	for ; seed-*first < *seeds && time.Now().Before(end); seed++ {
		for _, name := range run.Selected(seed, *only) {
			report := runWithLimits(name, seed, *maxTime)
			if len(report.Wrong) > 0 {
				fmt.Printf("killed seed=%d in %s by: %s\n", seed, report.Subject, strings.ReplaceAll(report.Wrong[0], "\n", " "))
				os.Exit(1)
			}
			sum.Add(report)
		}
		if excess := sum.Excess(); len(excess) > 0 {
			fmt.Printf("killed seeds=%d by: %s\n", seed-*first+1, excess[0])
			os.Exit(1)
		}
	}
	fmt.Printf("survived seeds=%d\n", seed-*first)
}

// runWithLimits makes a run, and abandons it if it exceeds maxTime or maxMemory.
func runWithLimits(name string, seed uint64, maxTime time.Duration) *run.Report {
	failed := func(text string) *run.Report { return &run.Report{Subject: name, Wrong: []string{text}} }
	ended := make(chan *run.Report, 1)
	go func() {
		defer func() {
			if what := recover(); what != nil {
				if os.Getenv("STACK") != "" {
					debug.PrintStack()
				}
				ended <- failed(fmt.Sprintf("panic: %v", what))
			}
		}()
		ended <- new(run.Run(name, seed, nil))
	}()
	began := time.Now()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case report := <-ended:
			return report
		case <-tick.C:
			if time.Since(began) > maxTime {
				return failed("the run does not end")
			}
			if heapBytes() > maxMemory {
				return failed("the run eats the memory")
			}
		}
	}
}

func heapBytes() uint64 {
	s := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}
