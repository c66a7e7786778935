//go:build overlay

package overlay

import (
	"context"
	"fmt"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestPauseFindsACheckBeforeAnAct(t *testing.T) {
	for name, newSeat := range map[string]func() (take func() bool){
		"atomic": func() func() bool {
			var taken atomic.Bool
			return func() bool {
				if taken.Load() {
					return false
				}
				taken.Store(true)
				return true
			}
		},
		"mutex": func() func() bool {
			var mu sync.Mutex
			taken := false
			return func() bool {
				mu.Lock()
				wasTaken := taken
				mu.Unlock()
				mu.Lock()
				taken = true
				mu.Unlock()
				return !wasTaken
			}
		},
	} {
		test := func(w *simtest.World) {
			w.Host("box-office", func(context.Context) error {
				take := newSeat()
				return http.ListenAndServe(":80", http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
					fmt.Fprint(rw, take())
				}))
			})
			var sold atomic.Int64
			for buyer := range time.Duration(3) {
				w.Go("buyer", func(context.Context) error {
					time.Sleep(buyer * 2 * time.Millisecond)
					if body, _ := get("http://box-office"); body == "true" {
						sold.Add(1)
					}
					return nil
				})
			}
			w.Wait()
			require.LessOrEqual(w, sold.Load(), int64(1))
		}
		failed := trySeeds(t, onlyStalls, 40, test)
		require.NotEmpty(t, failed, name)
		small := simtest.Shrink(t, onlyStalls, failed[0].Transcript, 200, testOf(test))
		require.Regexp(t, `box-office/goroutine\S* pauses for \S+ at host_pause_test.go:\d+`, small.String(), name)
	}
}

// spinLock is a lock whose waiters spin.
type spinLock struct{ lock, unlock func() }

func TestPauseOfASpinLocksHolderEnds(t *testing.T) {
	for name, newLock := range map[string]func() spinLock{
		"Gosched": func() spinLock {
			var state int32 // the functions of package atomic, unlike its methods, are no steps of a spin
			return spinLock{func() {
				for !atomic.CompareAndSwapInt32(&state, 0, 1) {
					runtime.Gosched()
				}
			}, func() { atomic.StoreInt32(&state, 0) }}
		},
		"TryLock": func() spinLock {
			var mu sync.Mutex
			return spinLock{func() {
				for !mu.TryLock() {
				}
			}, mu.Unlock}
		},
		"CompareAndSwap": func() spinLock {
			var locked atomic.Bool
			return spinLock{func() {
				for !locked.CompareAndSwap(false, true) {
				}
			}, func() { locked.Store(false) }}
		},
	} {
		stalls := 0
		for seed := range uint64(6) {
			var hits atomic.Int64
			l := newLock()
			count := func() {
				for range 5 {
					time.Sleep(100 * time.Millisecond)
					l.lock()
					hits.Add(1)
					l.unlock()
				}
			}
			r := simtest.Try(t, onlyStalls, seed, testOf(func(w *simtest.World) {
				w.Go("user", func(context.Context) error { time.Sleep(time.Second); return nil })
				inBackground(count, count)(w)
			}))
			require.Empty(t, r.Failures, name)
			require.EqualValues(t, 10, hits.Load(), name)
			stalls += int(r.Counts[sim.FaultStall])
		}
		require.Positive(t, stalls, name)
	}
}

// A waiter that spins during a pause gets the lock afterwards, and then deadlocks with the former holder.
func TestDeadlockIsFoundAfterASpin(t *testing.T) {
	failed := trySeeds(t, onlyStalls, 6, func(w *simtest.World) {
		var spun, file, index sync.Mutex
		var hits atomic.Int64
		countAndLock := func(outer, inner *sync.Mutex) func() {
			return func() {
				for !spun.TryLock() {
					runtime.Gosched()
				}
				hits.Add(1)
				spun.Unlock()
				lockNested(outer, time.Second, inner)
			}
		}
		w.Go("user", func(context.Context) error { time.Sleep(time.Second); return nil })
		inBackground(countAndLock(&file, &index), countAndLock(&index, &file))(w)
	})
	require.Len(t, failed, 6)
	for _, r := range failed {
		require.Contains(t, r.Failures[0].Text, "each other's mutexes")
	}
}
