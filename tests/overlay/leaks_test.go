//go:build overlay

package overlay

import (
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// The leak check reads a field of the runtime, which the overlay moves. The sleeping loop is accused if the count is
// too low, and the timer fires if it is too high.
func TestLeakCheckCountsTheRunsGoroutines(t *testing.T) {
	r := simtest.Try(t, sim.Config{}, 0, func(w *simtest.World, _ *app.Client) {
		startSleepingLoop(w)
		time.AfterFunc(time.Minute, func() { t.Error("time went on after the last goroutine had ended") })
	})
	require.Empty(t, r.Failures)
	r = simtest.Try(t, sim.Config{}, 0, func(*simtest.World, *app.Client) { go evict() })
	require.Len(t, r.Failures, 1)
}

// This test fails on a version of Go on which the leak check cannot count, and takes the stacks of the whole process.
func TestRunCostsTheSameBesideOtherGoroutines(t *testing.T) {
	test := func(w *simtest.World, _ *app.Client) {
		w.AllowLeaks("evict")
		go evict()
		startSleepingLoop(w)
	}
	allocated := func() uint64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for seed := range uint64(10) {
			require.Empty(t, simtest.Try(t, sim.Config{}, seed, test).Failures)
		}
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	alone := allocated()
	var idle sync.WaitGroup
	t.Cleanup(idle.Wait)
	for range 2000 {
		idle.Go(func() { <-t.Context().Done() })
	}
	require.Less(t, allocated(), alone*3/2)
}

func evict() { select {} }

func startSleepingLoop(w *simtest.World) {
	ctx := w.Context()
	go func() {
		for ctx.Err() == nil {
			time.Sleep(time.Second)
		}
	}()
	time.Sleep(time.Millisecond) // lets the loop begin before the run can end
}
