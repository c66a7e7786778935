//go:build (amd64 || arm64) && gc && !purego && !go1.28

package simtest

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// The runtime's neighbouring fields count only goroutines that can run, so blocked ones tell them apart.
func TestBubbleSizeCountsTheBubblesGoroutines(t *testing.T) {
	require.Zero(t, bubbleSize(), "outside a bubble")
	synctest.Test(t, func(t *testing.T) {
		before := bubbleSize()
		require.Positive(t, before)
		release := make(chan struct{})
		defer close(release)
		for range 7 {
			go func() { <-release }()
		}
		for left := 7; left > 2; left-- {
			synctest.Wait()
			require.Equal(t, before+left, bubbleSize())
			require.Len(t, goroutinesIn(bubble()), left)
			release <- struct{}{}
		}
	})
}

// addIdleGoroutines starts n goroutines outside any run, which end with t.
func addIdleGoroutines(t *testing.T, n int) {
	var idle sync.WaitGroup
	for range n {
		idle.Go(func() { <-t.Context().Done() })
	}
	t.Cleanup(idle.Wait)
}

// serveWithWorkers runs a process whose workers stay behind if it is killed.
func serveWithWorkers(w *World, _ *app.Client) {
	w.Process("service", func(ctx context.Context, db *app.Client) error {
		stop := make(chan struct{})
		var workers sync.WaitGroup
		for range 2 {
			workers.Go(func() {
				select {
				case <-stop:
				case <-ctx.Done():
					_ = waitForEver()
				}
			})
		}
		for range 3 {
			_ = write(ctx, db, "k")
		}
		close(stop)
		workers.Wait()
		return nil
	})
	w.Wait()
}

// leaveAllowed starts n goroutines that the test allows to remain.
func leaveAllowed(w *World, n int) {
	w.AllowLeaks("simtest.startWaiter")
	for range n {
		startWaiter()
	}
}

// Stack traces of the process take more than 1 KiB for each goroutine, and allocations do not depend on the load.
func TestRunCostsTheSameBesideOtherGoroutines(t *testing.T) {
	const seeds, others = 6, 2000
	for name, prepare := range map[string]func(*World){
		"kills":         func(*World) {},
		"sleeping loop": startSleepingLoop,
		"allowed":       func(w *World) { leaveAllowed(w, 1) },
		"allowed and sleeping loop": func(w *World) {
			leaveAllowed(w, 1)
			startSleepingLoop(w)
		},
	} {
		t.Run(name, func(t *testing.T) {
			var cfg sim.Config
			if name == "kills" { // only here, because a run with a kill does not wait for a sleeping loop
				cfg.Faults = sim.FaultsOf(sim.FaultKill)
			}
			var counts sim.Counts
			allocated := func() uint64 {
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				for seed := range uint64(seeds) {
					r := Try(t, cfg, seed, func(w *World, db *app.Client) {
						prepare(w)
						serveWithWorkers(w, db)
					})
					require.Empty(t, r.Failures)
					counts.Add(&r.Counts)
				}
				runtime.ReadMemStats(&after)
				return after.TotalAlloc - before.TotalAlloc
			}
			alone := allocated()
			addIdleGoroutines(t, others)
			require.Less(t, allocated(), alone*3/2)
			require.Equal(t, name == "kills", counts[sim.FaultKill] > 0)
		})
	}
}

func TestVerdictHoldsOnlyForTheSameRemainder(t *testing.T) {
	addIdleGoroutines(t, manyGoroutines)
	var start func(*World)
	test := func(w *World, _ *app.Client) { start(w) }
	fails := func(t *testing.T, test Test, f func(*World)) bool {
		start = f
		return Try(t, sim.Config{}, 0, test).Failed()
	}
	leak := func(allowed int) func(*World) {
		return func(w *World) {
			leaveAllowed(w, allowed)
			go func() { _ = waitForEver() }()
		}
	}
	require.False(t, fails(t, test, func(w *World) { leaveAllowed(w, 1) }))
	require.False(t, fails(t, test, leak(0)), "the verdict is reused")
	require.True(t, fails(t, func(w *World, _ *app.Client) { leak(0)(w) }, nil), "another function")
	t.Run("another test", func(t *testing.T) { require.True(t, fails(t, test, leak(0))) })
	require.True(t, fails(t, test, func(w *World) {
		w.AllowLeaks("other")
		startWaiter()
	}), "other names")

	require.False(t, fails(t, test, func(w *World) {
		leaveAllowed(w, 1)
		startSleepingLoop(w)
	}))
	for range 2 {
		require.True(t, fails(t, test, leak(1)), "as many as with the loop, but for longer")
	}
	require.False(t, fails(t, test, func(w *World) { leaveAllowed(w, 2) }), "an earlier leak fails no run")
}

func TestVerdictIsCheckedAgain(t *testing.T) {
	addIdleGoroutines(t, manyGoroutines)
	verdicts, left := verdictsOf(t), remainder{count: 1}
	verdicts.record(left, time.Second, true)
	verdicts.record(left, time.Minute, false)
	reuses := verdicts.seen[left].reuses
	require.Greater(t, reuses, manyGoroutines)
	for i := range reuses + 1 {
		leaks, found := verdicts.reuse(left, time.Minute)
		require.False(t, leaks)
		require.Equal(t, i < reuses, found)
	}
}

// The test has a process of its own, in which no other test has left goroutines.
func TestSmallProcessReusesNoVerdict(t *testing.T) {
	out := outputOfFailure(t, func() {
		Run(t, sim.Config{}, func(w *World, _ *app.Client) {
			w.AllowLeaks("simtest.startWaiter")
			if w.Seed() == 2 {
				go func() { _ = waitForEver() }()
			} else {
				startWaiter()
			}
		})
	})
	require.Contains(t, out, "the simulation failed with seed 0x2\n")
}
