package drive

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// startYield yields on a goroutine of its own. The result reports whether that has returned.
func startYield(yield func()) (returned func() bool) {
	var done atomic.Bool
	go func() {
		yield()
		done.Store(true)
	}()
	synctest.Wait()
	return func() bool {
		synctest.Wait()
		return done.Load()
	}
}

// newTestWoken returns counts without ports. In a bubble their clock moves only when all goroutines wait.
func newTestWoken() *woken { return newWoken(&Config{Timers: &clock{time.Now()}}) }

func TestYieldWaitsForWokenCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &newTestWoken().byStore
		require.True(t, startYield(w.yield)(), "no caller is woken")
		for range 2 * maxYielded { // each round has the whole limit
			w.add()
			w.add()
			first := startYield(w.yield)
			w.remove()
			second := startYield(w.yield)
			require.False(t, first())
			require.False(t, second())
			w.remove()
			require.True(t, first())
			require.True(t, second())
		}
	})
}

// In a busy client some caller is woken at every moment. Goroutines that yield later do not prolong the wait.
func TestYieldIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &newTestWoken().byStore
		w.add()
		for range 3 {
			first := startYield(w.yield)
			for range maxYielded {
				startYield(w.yield)
				require.False(t, first())
				w.add()
				w.remove()
			}
			require.True(t, first())
		}
	})
}

// computingCallers keeps one caller woken, and lets another one run after each period. It returns how long a yield
// waits then.
func computingCallers(w *wokenCallers, period time.Duration) time.Duration {
	began := time.Now()
	w.add()
	defer w.remove()
	for returned := startYield(w.yield); !returned(); {
		w.add()
		pass(period)
		w.remove()
	}
	return time.Since(began)
}

func TestYieldEndsWithTheFirstCallerAfterItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for period, want := range map[time.Duration]time.Duration{
			100 * time.Microsecond: 600 * time.Microsecond, 5 * time.Millisecond: 5 * time.Millisecond,
		} {
			require.Equal(t, want, computingCallers(&newTestWoken().byStore, period))
		}
	})
}

// Beside callers that compute, hardly any time is spent in waits. Waits are as before once the callers are quick again.
func TestSlowCallersAreRarelyWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow, quick = 5 * time.Millisecond, time.Microsecond
		w := &newTestWoken().byStore
		began, waited := time.Now(), time.Duration(0)
		for range 10_000 {
			waited += computingCallers(w, slow)
			pass(time.Millisecond)
		}
		require.Less(t, waited, time.Since(began)/80)

		pass(maxYieldPause)
		for range maxSlow {
			require.Equal(t, maxYielded*quick, computingCallers(w, quick))
		}
		require.Equal(t, slow, computingCallers(w, slow))
		require.Zero(t, computingCallers(w, quick))
		pass(slow)
		require.Positive(t, computingCallers(w, quick), "one long wait causes a pause of its own length")

		require.Equal(t, time.Hour, computingCallers(w, time.Hour))
		pass(maxYieldPause)
		require.Positive(t, computingCallers(w, quick), "after the process was suspended")
	})
}

// The last caller goes on after a yield has seen it, and before that yield has the lock.
func TestYieldLooksAgainUnderTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &newTestWoken().byStore
		w.wait() // the bubble would deadlock
		w.add()
		returned := startYield(w.yield)
		w.remove()
		require.True(t, returned())
		require.Zero(t, w.left.Load())
	})
}

// Counts that are taken back race with yields, and no later answer makes up for a lost release.
func TestCountThatIsTakenBackReleasesTheYield(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestWoken()
		waiter := w.newWaiter().(*blocking)
		for range 300 {
			var started, over atomic.Bool
			var yielding sync.WaitGroup
			yielding.Go(func() {
				for started.Store(true); !over.Load(); {
					w.byStore.yield()
				}
			})
			for !started.Load() {
				runtime.Gosched()
			}
			for range 200 {
				waiter.wakeFor(ports.EventReply)
			}
			over.Store(true)
			yielding.Wait() // the bubble would deadlock
		}
		require.Zero(t, w.counts())
	})
}

// counts returns how many callers the oracle has woken, and how many a store.
func (w *woken) counts() [2]int32 { return [2]int32{w.byOracle.count.Load(), w.byStore.count.Load()} }

// Answers, ended contexts and yields race. If a count were left or a release were lost, the bubble would deadlock.
func TestYieldAlwaysReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestWoken()
		yield := func() {
			w.byOracle.yield()
			w.byStore.yield()
		}
		kinds := []ports.EventKind{ports.EventTimestamp, ports.EventReply}
		for round := range 500 {
			var all sync.WaitGroup
			for i := range 1 + round%8 {
				waiter := w.newWaiter().(*blocking)
				ctx, cancel := context.WithCancel(t.Context())
				all.Go(func() {
					waiter.Wait(ctx)
					yield()
				})
				if (round+i)%3 == 0 {
					all.Go(cancel)
				}
				all.Go(func() {
					defer cancel()
					runtime.Gosched()
					waiter.wakeFor(kinds[i%2])
					yield()
				})
			}
			all.Wait()
			require.Zero(t, w.counts())
		}
	})
}

// batcher is a port that keeps the function to yield with.
type batcher struct {
	*fake
	yield func()
}

func (b *batcher) UseYield(yield func()) { b.yield = yield }

// Each port yields to the callers that the other one has answered.
func TestBatchersYieldToTheCallersOfTheDriver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network, oracle batcher
		d, _ := start(func(cfg *Config) {
			network.fake, oracle.fake = cfg.Network.(*fake), cfg.Oracle.(*fake)
			cfg.Network, cfg.Oracle = &network, &oracle
		})
		w := d.cfg.Host.NewWaiter().(*blocking).woken
		for _, c := range []struct {
			callers      *wokenCallers
			waits, other *batcher
		}{{&w.byOracle, &network, &oracle}, {&w.byStore, &oracle, &network}} {
			c.callers.add()
			require.True(t, startYield(c.other.yield)())
			returned := startYield(c.waits.yield)
			require.False(t, returned())
			c.callers.remove()
			require.True(t, returned())
		}
		finish(t, d)
	})
}
