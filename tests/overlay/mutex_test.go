//go:build overlay

package overlay

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

func nextLine() string {
	_, file, line, _ := runtime.Caller(1)
	return fmt.Sprint(file, ":", line+1)
}

func TestForgottenUnlockNamesTheWaitingLine(t *testing.T) {
	var mu sync.RWMutex
	at := nextLine()
	read := func(context.Context) error { mu.RLock(); return nil }
	for name, start := range map[string]func(*simtest.World){
		"task":      func(w *simtest.World) { w.Go("reader", read) },
		"test":      func(w *simtest.World) { read(w.Context()) },
		"goroutine": func(w *simtest.World) { go read(w.Context()) },
	} {
		r := simtest.Try(t, sim.Config{}, 0, func(w *simtest.World, _ *app.Client) {
			mu.Lock() // the previous run has left it locked
			start(w)
		})
		named := false
		for _, f := range r.Failures {
			named = named || strings.Contains(f.Text, "for a mutex") && strings.HasPrefix(f.Trace, at)
		}
		require.True(t, named, "%s: %#v", name, r.Failures)
	}
}

func TestMutexHeldOutsideTheRunTakesNoVirtualTime(t *testing.T) {
	var mu sync.Mutex
	mu.Lock()
	time.AfterFunc(4*time.Second, mu.Unlock) // plain go test gives up earlier
	r := simtest.Try(t, sim.Config{}, 0, func(w *simtest.World, _ *app.Client) {
		start := time.Now()
		mu.Lock()
		defer mu.Unlock()
		require.Zero(w, time.Since(start))
	})
	require.Empty(t, r.Failures)
}

func TestParallelRunsDoNotDeadlockOnSharedMutexes(t *testing.T) {
	var shards [2]sync.Mutex
	var runs sync.WaitGroup
	defer runs.Wait()
	for own := range shards {
		test := func(w *simtest.World, _ *app.Client) {
			w.Go("holder", func(context.Context) error {
				shards[own].Lock()
				defer shards[own].Unlock()
				time.Sleep(time.Second)
				return nil
			})
			w.Go("visitor", func(context.Context) error {
				for range 20000 { // long enough in real time for the other run to begin
					shards[1-own].Lock()
					time.Sleep(time.Microsecond)
					shards[1-own].Unlock()
				}
				return nil
			})
		}
		runs.Go(func() {
			if r := simtest.Try(t, sim.Config{}, 0, test); r.Failed() {
				t.Error(r.Failures)
			}
		})
	}
}

func TestKillBetweenUnlockAndLock(t *testing.T) {
	simtest.Check(t, sim.Config{Faults: sim.FaultsOf(sim.FaultKill)}, func(w *simtest.World, _ *app.Client) {
		var mu sync.Mutex
		flush := func(ctx context.Context, db *app.Client) {
			mu.Lock()
			defer mu.Unlock()
			for range 3 {
				mu.Unlock()
				_, _ = db.Get(ctx, []byte("k"))
				mu.Lock()
			}
		}
		w.Process("flusher", func(ctx context.Context, db *app.Client) error {
			var background sync.WaitGroup
			background.Go(func() { flush(ctx, db) })
			flush(ctx, db)
			background.Wait()
			return nil
		})
		w.Go("holder", func(context.Context) error {
			for range 5 {
				mu.Lock()
				time.Sleep(time.Millisecond)
				require.False(w, mu.TryLock())
				mu.Unlock()
			}
			return nil
		})
	})
}

func TestFailureBetweenUnlockAndLock(t *testing.T) {
	r := simtest.Try(t, sim.Config{}, 0, func(w *simtest.World, _ *app.Client) {
		var mu sync.Mutex
		mu.Lock()
		defer mu.Unlock()
		mu.Unlock()
		w.NoErr(context.Canceled)
		mu.Lock()
	})
	require.Len(t, r.Failures, 1)
}

func TestKillFreesAPackagesMutex(t *testing.T) {
	var mu sync.Mutex
	for name, locked := range map[string]func(call func()){
		"deferred": func(call func()) {
			mu.Lock()
			defer mu.Unlock()
			call()
		},
		"direct": func(call func()) {
			mu.Lock()
			call()
			mu.Unlock()
		},
		"delegated": func(call func()) {
			mu.Lock()
			defer mu.Unlock()
			var wg sync.WaitGroup
			wg.Go(call)
			wg.Wait()
		},
	} {
		t.Run(name, func(t *testing.T) {
			simtest.Check(t, sim.Config{}, func(w *simtest.World, _ *app.Client) {
				starts := 0
				for range 2 {
					w.Process("shop", func(ctx context.Context, db *app.Client) error {
						starts++
						s := &shop{w: w, db: db}
						order := func() { locked(func() { s.add(ctx, "0") }) }
						var wg sync.WaitGroup
						wg.Go(order)
						wg.Go(order)
						order()
						wg.Wait()
						return nil
					})
				}
				w.Wait()
				w.Sometimes("a process was killed", starts > 2)
			})
		})
	}
}

func TestMutexesKeepTheirMeaning(t *testing.T) {
	simtest.Run(t, sim.Config{}, func(w *simtest.World, _ *app.Client) {
		var mu sync.RWMutex
		mu.RLock()
		require.False(w, mu.TryLock())
		require.True(w, mu.TryRLock(), "readers share the mutex")
		mu.RUnlock()

		go mu.Lock()
		time.Sleep(time.Second)
		require.False(w, mu.TryRLock(), "a waiting writer excludes new readers")
		mu.RUnlock()
		time.Sleep(time.Second)
		mu.Unlock()
		require.True(w, mu.TryLock(), "any goroutine may unlock")

		var reused sync.Mutex
		reused.Lock()
		reused = sync.Mutex{}
		require.True(w, reused.TryLock(), "an overwritten mutex is unlocked")
	})
}

func TestSearchOrdersTasksThatShareAMutex(t *testing.T) {
	simtest.Exhaust(t, sim.Config{}, sim.Bounds{AllOrders: true}, shopTest(func(s *shop) {
		var mu sync.Mutex
		for range 2 {
			s.task(func(ctx context.Context) {
				mu.Lock()
				defer mu.Unlock()
				s.add(ctx, "0")
			})
		}
	}, false))
}
