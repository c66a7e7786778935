//go:build overlay

package overlay

import (
	"context"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// inBackground returns a test whose host runs functions that no request depends on.
func inBackground(loops ...func()) func(*simtest.World) {
	return func(w *simtest.World) {
		w.Host("app", func(ctx context.Context) error {
			for _, f := range loops {
				go f()
			}
			return idle(ctx)
		})
		time.Sleep(5 * time.Second)
	}
}

// requireDeadlock requires that the run fails, and names the line at which each function waits.
func requireDeadlock(t *testing.T, loops ...func()) {
	failed := trySeeds(t, sim.Config{}, 1, inBackground(loops...))
	require.Len(t, failed, 1)
	require.Contains(t, failed[0].Failures[0].Text, "each other's mutexes")
	require.Len(t, failed[0].Failures, 1+len(loops))
	for _, f := range failed[0].Failures[1:] {
		require.Contains(t, f.Trace, "host_deadlock_test.go")
	}
}

// lockNested holds outer for some time, and then takes inner too.
func lockNested(outer sync.Locker, d time.Duration, inner sync.Locker) {
	outer.Lock()
	defer outer.Unlock()
	time.Sleep(d)
	inner.Lock()
	defer inner.Unlock()
}

func TestHostDeadlocksOnOppositeLockOrders(t *testing.T) {
	var file, index sync.Mutex
	requireDeadlock(t,
		func() { lockNested(&file, time.Second, &index) },
		func() { lockNested(&index, time.Second, &file) })
}

func TestHostDeadlocksInARingOfThree(t *testing.T) {
	var a, b, c sync.RWMutex
	requireDeadlock(t,
		func() { lockNested(&a, time.Second, b.RLocker()) },
		func() { lockNested(&b, time.Second, &c) },
		func() { lockNested(c.RLocker(), time.Second, &a) })
}

func TestHostDeadlocksOnASecondReadLockBehindAWriter(t *testing.T) {
	var settings sync.RWMutex
	requireDeadlock(t, func() { lockNested(settings.RLocker(), 2*time.Second, settings.RLocker()) }, func() {
		time.Sleep(time.Second)
		settings.Lock()
		defer settings.Unlock()
	})
}

// At each look the two goroutines wait for each other, but a job ends each of these cycles after ten seconds.
func TestHostWithASeriesOfBriefCyclesPasses(t *testing.T) {
	requirePasses(t, sim.Config{}, 2, func(w *simtest.World) {
		var file, index sync.Mutex
		turn := make(chan struct{})
		inBackground(func() {
			for {
				file.Lock()
				time.AfterFunc(10*time.Second+time.Millisecond, file.Unlock)
				turn <- struct{}{}
				<-turn
				index.Lock()
				time.Sleep(time.Microsecond)
				index.Unlock()
			}
		}, func() {
			for range turn {
				index.Lock()
				turn <- struct{}{}
				file.Lock()
				time.Sleep(time.Microsecond)
				file.Unlock()
				index.Unlock()
			}
		})(w)
	})
}

// A liveness check ends the host before the test does.
func TestDeadlockIsFoundBeforeTheHostExits(t *testing.T) {
	failed := trySeeds(t, sim.Config{}, 1, func(w *simtest.World) {
		w.Host("app", func(context.Context) error {
			var file, index sync.Mutex
			go lockNested(&file, time.Second, &index)
			go lockNested(&index, time.Second, &file)
			time.Sleep(3 * time.Minute)
			return nil
		})
		time.Sleep(3*time.Minute + time.Second/2)
	})
	require.Len(t, failed, 1)
	require.Contains(t, failed[0].Failures[0].Text, "each other's mutexes")
	require.Contains(t, failed[0].Failures[1].Trace, "host_deadlock_test.go")
}

func TestDeadlockIsFoundInAShutdown(t *testing.T) {
	failed := trySeeds(t, onlyKills, 40, func(w *simtest.World) {
		w.Host("app", func(ctx context.Context) error {
			go func() { _ = http.ListenAndServe(":80", answer("ok")) }()
			<-ctx.Done()
			var file, index sync.Mutex
			go lockNested(&file, time.Second, &index)
			lockNested(&index, time.Second, &file)
			return nil
		})
		keepCalling(w, "http://app")
	})
	require.NotEmpty(t, failed)
	for _, r := range failed {
		require.Contains(t, r.Failures[0].Text, "each other's mutexes")
	}
}

// dispatch hands read locks to jobs of ten seconds. With a writer in between, it seems to wait in a cycle.
func dispatch(mu *sync.RWMutex) {
	for {
		mu.RLock()
		time.AfterFunc(10*time.Second, mu.RUnlock)
		time.Sleep(2 * time.Second)
	}
}

func TestHostMayMissItsMockWhileACycleEnds(t *testing.T) {
	requirePasses(t, sim.Config{}, 2, func(w *simtest.World) {
		w.Host("app", func(context.Context) (err error) {
			var settings sync.RWMutex
			go dispatch(&settings)
			time.AfterFunc(time.Second, settings.Lock)
			for err == nil {
				time.Sleep(time.Second)
				_, err = get("http://simtest")
			}
			return err
		})
		mock := &http.Server{Addr: ":80", Handler: answer("ok")}
		go func() { _ = mock.ListenAndServe() }()
		defer mock.Close()
		time.Sleep(3500 * time.Millisecond)
	})
}

func TestCycleOutsideHostsMayEndWithTheContext(t *testing.T) {
	withHost(t, func(w *simtest.World) {
		var mu sync.RWMutex
		go func() {
			for range 2 {
				mu.RLock()
				context.AfterFunc(w.Context(), mu.RUnlock)
				time.Sleep(2 * time.Second)
			}
		}()
		time.AfterFunc(time.Second, func() { mu.Lock(); defer mu.Unlock() })
		time.Sleep(3 * time.Second)
	})
}

// slowJobs returns a test whose host hands read locks to jobs of fifty seconds, beside a writer and other functions.
func slowJobs(others ...func()) func(*simtest.World) {
	job := func(db *app.Client) {
		for range 5 {
			_, _ = db.Get(context.Background(), []byte("k"))
			time.Sleep(10 * time.Second)
		}
	}
	return func(w *simtest.World) {
		w.Host("app", func(context.Context) error {
			db := w.Client("app")
			var settings sync.RWMutex
			time.AfterFunc(time.Second, func() { settings.Lock(); defer settings.Unlock() })
			for _, f := range others {
				go f()
			}
			for {
				settings.RLock()
				go func() {
					defer settings.RUnlock()
					job(db)
				}()
				time.Sleep(3 * time.Second)
			}
		})
		w.Go("user", func(context.Context) error { time.Sleep(45 * time.Second); return nil })
	}
}

// tryWithFault returns the first two runs of a test that a class of faults strikes.
func tryWithFault(t *testing.T, class sim.Fault, test func(*simtest.World)) (struck []*simtest.Result) {
	for seed := uint64(0); len(struck) < 2; seed++ {
		require.Less(t, seed, uint64(200), "too few runs have met %v", class)
		r := simtest.Try(t, sim.Config{Faults: sim.FaultsOf(class)}, seed, testOf(test))
		if r.Counts[class] > 0 {
			struck = append(struck, r)
		}
	}
	return struck
}

func TestSuspensionDoesNotCountTowardsADeadlock(t *testing.T) {
	for _, r := range tryWithFault(t, sim.FaultSuspension, slowJobs()) {
		require.Empty(t, r.Failures)
	}
}

func TestStallsDoNotCountTowardsADeadlock(t *testing.T) { requirePasses(t, onlyStalls, 20, slowJobs()) }

func TestDeadlockIsFoundAfterASuspension(t *testing.T) {
	deadlock := func() {
		var file, index sync.Mutex
		go lockNested(&file, time.Second, &index)
		lockNested(&index, time.Second, &file)
	}
	for _, r := range tryWithFault(t, sim.FaultSuspension, slowJobs(deadlock)) {
		require.True(t, r.Failed())
		require.Contains(t, r.Failures[0].Text, "each other's mutexes")
	}
}

// handOver takes a read lock, which another goroutine unlocks a millisecond later.
func handOver(mu *sync.RWMutex) {
	mu.RLock()
	time.AfterFunc(time.Millisecond, mu.RUnlock)
	time.Sleep(time.Second)
}

// lockLater returns a function that takes a write lock after some time.
func lockLater(mu *sync.RWMutex, d time.Duration) func() {
	return func() {
		time.Sleep(d)
		mu.Lock()
		defer mu.Unlock()
	}
}

// The writer waits only for the export. The job's RUnlock could also have ended the export's read lock.
func TestGuessedReaderIsNoEvidenceOfADeadlock(t *testing.T) {
	requirePasses(t, sim.Config{}, 2, func(w *simtest.World) {
		var settings sync.RWMutex
		export := func() {
			settings.RLock()
			defer settings.RUnlock()
			time.Sleep(3 * time.Minute)
		}
		inBackground(export, lockLater(&settings, 1500*time.Millisecond), func() {
			time.Sleep(time.Millisecond)
			for {
				handOver(&settings)
			}
		})(w)
	})
}

func TestReadLockAfterAGuessIsEvidenceOfADeadlock(t *testing.T) {
	var settings sync.RWMutex
	requireDeadlock(t, lockLater(&settings, 2*time.Second), func() {
		go func() {
			settings.RLock()
			defer settings.RUnlock()
			select {}
		}()
		time.Sleep(time.Millisecond)
		handOver(&settings)
		lockNested(settings.RLocker(), 2*time.Second, settings.RLocker())
	})
}

func TestOnlyReaderIsNoGuess(t *testing.T) {
	var settings sync.RWMutex
	requireDeadlock(t, lockLater(&settings, 500*time.Millisecond), func() {
		settings.RLock()
		handOver(&settings)
		settings.RLock()
	})
}
