//go:build overlay

package overlay

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// These programs are correct, because a lock takes no virtual time, and only one task runs between two waits.

func readBriefly(ctx context.Context, db *tikvx.Client) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, _ = db.Get(ctx, []byte("key"))
}

// inTasks runs what start returns in three tasks, which begin together. call is a call of the client.
func inTasks(t *testing.T, start func(w *simtest.World) (step func(call func()))) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		step := start(w)
		var ready sync.WaitGroup
		ready.Add(3)
		for range 3 {
			w.Go("user", func(ctx context.Context) error {
				ready.Done()
				ready.Wait()
				for range 3 {
					step(func() { readBriefly(ctx, db) })
					readBriefly(ctx, db)
				}
				return nil
			})
		}
		w.Wait()
	})
}

// inBoth also runs each step in three goroutines.
func inBoth(t *testing.T, start func(w *simtest.World) func(func())) {
	t.Run("tasks", func(t *testing.T) { inTasks(t, start) })
	t.Run("goroutines", func(t *testing.T) {
		inTasks(t, func(w *simtest.World) func(func()) {
			step := start(w)
			return func(call func()) {
				var group sync.WaitGroup
				for range 3 {
					group.Go(func() { step(call) })
				}
				group.Wait()
			}
		})
	})
}

type lockedCounter struct {
	mu sync.Mutex
	n  int
}

func (c *lockedCounter) next() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n++
	return c.n
}

func TestYieldCacheHitIsFast(t *testing.T) {
	inBoth(t, func(w *simtest.World) func(func()) {
		var hits lockedCounter
		return func(func()) {
			began := time.Now()
			hits.next()
			if took := time.Since(began); took > 10*time.Millisecond {
				w.Errorf("a hit took %v", took)
			}
		}
	})
}

func TestYieldSpinLock(t *testing.T) {
	inBoth(t, func(w *simtest.World) func(func()) {
		var locked atomic.Bool
		var inside atomic.Int32
		return func(func()) {
			for !locked.CompareAndSwap(false, true) {
				runtime.Gosched()
			}
			defer locked.Store(false)
			defer inside.Add(-1)
			if inside.Add(1) != 1 {
				panic("two holders")
			}
		}
	})
}

func TestYieldLimiterRefusesTheSecondCall(t *testing.T) {
	inBoth(t, func(w *simtest.World) func(func()) {
		return func(func()) {
			var mu sync.Mutex
			var next time.Time
			allow := func() bool { // a hundred calls a second
				mu.Lock()
				defer mu.Unlock()
				if time.Now().Before(next) {
					return false
				}
				next = time.Now().Add(10 * time.Millisecond)
				return true
			}
			if !allow() || allow() {
				w.Errorf("the limiter has not allowed exactly the first call")
			}
		}
	})
}

func TestYieldMutexAcrossACall(t *testing.T) {
	inBoth(t, func(*simtest.World) func(func()) {
		var mu sync.Mutex
		return func(call func()) { mu.Lock(); defer mu.Unlock(); call() }
	})
}

func TestYieldChannelSemaphore(t *testing.T) {
	inBoth(t, func(*simtest.World) func(func()) {
		slots := make(chan struct{}, 2)
		var calls lockedCounter
		return func(call func()) { slots <- struct{}{}; calls.next(); call(); <-slots }
	})
}

func TestYieldCondAsASemaphore(t *testing.T) {
	inBoth(t, func(*simtest.World) func(func()) {
		var mu sync.Mutex
		freed, free := sync.NewCond(&mu), 2
		return func(call func()) {
			mu.Lock()
			for free == 0 {
				freed.Wait()
			}
			free--
			mu.Unlock()
			call()
			mu.Lock()
			defer mu.Unlock()
			free++
			freed.Signal()
		}
	})
}

func TestYieldSharedFlight(t *testing.T) {
	inBoth(t, func(*simtest.World) func(func()) {
		var group singleflight.Group
		var calls lockedCounter
		return func(call func()) {
			calls.next()
			group.Do("key", func() (any, error) { call(); return calls.next(), nil })
		}
	})
}

func TestYieldLetsAGoroutinePollForATask(t *testing.T) {
	inTasks(t, func(*simtest.World) func(func()) {
		return func(func()) {
			var ready atomic.Bool
			var polls sync.WaitGroup
			polls.Go(func() {
				for !ready.Load() {
					runtime.Gosched()
				}
			})
			runtime.Gosched()
			ready.Store(true)
			polls.Wait()
		}
	})
}
