// Command hunt runs simulator seeds in sequence until one fails. The mutation tests run it for each mutant.
//
// Its last line is "killed seed=N workload=W by: violation" with exit status 1, or "survived seeds=N". A run also fails
// if it panics, hangs or uses too much memory.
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
	flag.Parse()
	end := time.Now().Add(*limit)
	seed := *first
	for ; seed-*first < *seeds && time.Now().Before(end); seed++ {
		if workload, wrong := runWithLimits(seed, *maxTime); wrong != "" {
			fmt.Printf("killed seed=%d workload=%s by: %s\n", seed, workload, wrong)
			os.Exit(1)
		}
	}
	fmt.Printf("survived seeds=%d\n", seed-*first)
}

// runWithLimits runs a seed, and abandons the run if it exceeds maxTime or maxMemory.
func runWithLimits(seed uint64, maxTime time.Duration) (workload, wrong string) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		workload, wrong = runSeed(seed)
	}()
	began := time.Now()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-ended:
			return workload, wrong
		case <-tick.C:
			if time.Since(began) > maxTime {
				return "?", "the run does not end"
			}
			if heapBytes() > maxMemory {
				return "?", "the run eats the memory"
			}
		}
	}
}

func heapBytes() uint64 {
	s := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}

func runSeed(seed uint64) (workload, wrong string) {
	defer func() {
		if what := recover(); what != nil {
			workload, wrong = "?", fmt.Sprintf("panic: %v", what)
			if os.Getenv("STACK") != "" {
				wrong += "\n" + string(debug.Stack())
			}
		}
	}()
	r := run.Seed(seed, nil)
	if len(r.Wrong) > 0 {
		wrong = strings.ReplaceAll(r.Wrong[0], "\n", " ")
	}
	return r.Workload, wrong
}
