package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// Waiting transactions get a lock in arrival order, and each needs only a few requests and a few kilobytes of memory.
// The test measures the heap, so it does not run in parallel with other tests.
func TestManyLockWaitersAreServedInOrderAndCheaply(t *testing.T) {
	for _, waiters := range sized([]int{10, 300, 3000}, []int{10, 300}) {
		t.Run(fmt.Sprint(waiters), func(t *testing.T) { checkManyWaiters(t, waiters, false) })
		t.Run(fmt.Sprint(waiters, " with other locks"), func(t *testing.T) { checkManyWaiters(t, waiters, true) })
	}
}

func checkManyWaiters(t *testing.T, waiters int, holders bool) {
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	defer w.Close()
	requests := countRequests(w, "client")
	db, _, err := embed.Tasks(w, "client", 1)
	require.NoError(t, err)
	var order, want []int
	var failure error
	left, before, waiting := waiters, heapInUse(), uint64(0)
	w.After(w.Now().Add(time.Second+time.Duration(waiters)*time.Millisecond), func() { waiting = heapInUse() })
	for i := range waiters {
		want = append(want, i)
		w.Go(fmt.Sprint(i), func(task *sim.Task) {
			defer func() { left-- }()
			task.Sleep(time.Second + time.Duration(i)*time.Millisecond)
			begin := w.Now()
			ctx, cancel := embed.Context(w, 10*time.Minute)
			defer cancel()
			failure = errors.Join(failure, db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				if holders {
					require.NoError(t, lock(ctx, tx, fmt.Sprint("own", i)))
					task.Sleep(begin.Add(time.Second).Sub(w.Now())) // keeps the arrival order, however long that lock took
				}
				if _, err := tx.Lock(ctx, [][]byte{[]byte("k")}); err != nil {
					return err
				}
				order = append(order, i)
				task.Sleep(20 * time.Millisecond)
				return tx.Put([]byte("k"), []byte("v"))
			}, app.Pessimistic()))
		})
	}
	require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return left == 0 }))
	require.NoError(t, failure)
	require.Equal(t, want, order)
	require.LessOrEqual(t, requests.count(ports.VerbPessimisticLock), 4*waiters) // includes the requests for other keys

	if waiters > 1000 { // with fewer waiters, the client's own memory would dominate
		limit := maxBytesPerWaiter
		if holders {
			limit = maxBytesPerHolder
		}
		require.Less(t, waiting, before+uint64(waiters*limit))
	}
}

// A deadlock is detected quickly, even if its transactions wait behind others in the client's lock wait queue.
func TestDeadlockIsDetectedBehindQueuedWaiters(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	defer w.Close()
	db, _, err := embed.Tasks(w, "client", 1)
	require.NoError(t, err)
	ctx, cancel := embed.Context(w, time.Minute)
	defer cancel()
	begin, deadlocks, left := w.Now().Add(time.Second), 0, 4
	// The first two transactions wait for "a" and "z". The holders of these keys queue behind the first two transactions,
	// and wait for each other.
	for i, keys := range [][2]string{{"1", "a"}, {"2", "z"}, {"z", "a"}, {"a", "z"}} {
		w.Go(fmt.Sprint(i), func(task *sim.Task) {
			defer func() { left-- }()
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(t, err)
			require.NoError(t, lock(ctx, tx, keys[0]))
			task.Sleep(begin.Sub(w.Now()) + time.Duration(i)*10*time.Millisecond)
			if err := lock(ctx, tx, keys[1]); err != nil {
				require.ErrorIs(t, err, app.ErrDeadlock)
				deadlocks++
			}
			require.NoError(t, tx.Rollback(ctx))
		})
	}
	require.True(t, w.Run(begin.Add(400*time.Millisecond), func() bool { return left == 0 }))
	require.Equal(t, 1, deadlocks)
}

// maxBytesPerWaiter is the memory limit for one waiting transaction, including its simulator task. One that holds a
// lock meanwhile also has a heartbeat.
const maxBytesPerWaiter, maxBytesPerHolder = 6 << 10, 9 << 10

// heapInUse returns the number of live heap bytes.
func heapInUse() uint64 {
	runtime.GC()
	runtime.GC() // frees what earlier tests have left in a sync.Pool
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// A call that times out in the lock wait queue names the lock's holder, and does not block the other calls.
func TestTimedOutWaitersNameTheLockHolder(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	defer w.Close()
	db, _, err := embed.Tasks(w, "client", 1)
	require.NoError(t, err)
	var failure error
	const callers = 40
	left, served, unaware := callers, 0, 0
	for i := range callers {
		w.Go(fmt.Sprint(i), func(task *sim.Task) {
			defer func() { left-- }()
			task.Sleep(time.Duration(i) * time.Millisecond)
			timeout := time.Duration(1+i%4) * 500 * time.Millisecond
			ctx, cancel := embed.Context(w, time.Minute)
			if i%8 > 3 {
				cancel()
				ctx, cancel = embed.Context(w, timeout)
			}
			defer cancel()
			began := w.Now()
			tx, err := db.Begin(ctx, app.Pessimistic())
			if err == nil {
				_, err = tx.Lock(ctx, [][]byte{[]byte("k")}, app.WaitUpTo(timeout))
			}
			took := w.Now().Sub(began)
			var e *app.Error
			switch {
			case err == nil:
				served++
				task.Sleep(100 * time.Millisecond)
				failure = errors.Join(failure, tx.Rollback(context.Background()))
			case errors.As(err, &e) && e.Awaited.Holder == 0:
				unaware++ // the call reached the front of the queue too late to see the holder
			case took > timeout+20*time.Millisecond:
				failure = errors.Join(failure, fmt.Errorf("%d has waited for %v of %v: %w", i, took, timeout, err))
			}
		})
	}
	require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return left == 0 }))
	require.NoError(t, failure)
	require.Greater(t, served, 5)
	require.Less(t, unaware, callers/10)
}

// A call that waits for one of its keys does not block the client's other calls on its remaining keys.
func TestFreeKeyIsNotAwaited(t *testing.T) {
	t.Parallel()
	runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
		awaited, err := beginAndLock(ctx, h.other, "b")
		if err != nil {
			return err
		}
		h.run(func(ctx context.Context, _ *sim.Task) {
			h.failure = errors.Join(h.failure, h.holder.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				_, err := tx.Lock(ctx, [][]byte{[]byte("a"), []byte("b")})
				return err
			}, app.Pessimistic()))
		})
		h.task.Sleep(time.Second)
		begin := h.w.Now()
		err = h.holder.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			return lock(ctx, tx, "a")
		}, app.Pessimistic())
		if took := h.w.Now().Sub(begin); took > time.Second {
			err = errors.Join(err, fmt.Errorf("it took %v to lock a free key", took))
		}
		return errors.Join(err, awaited.Rollback(ctx))
	})
}

// One lock request is lost. Other transactions that need the key do not wait until that request times out.
func TestLostRequestDelaysOthersBriefly(t *testing.T) {
	t.Parallel()
	runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
		if err := h.w.Script("lose-request verb=PessimisticLock times=1"); err != nil {
			return err
		}
		for i := range 5 {
			h.run(func(ctx context.Context, task *sim.Task) {
				task.Sleep(time.Duration(i) * 10 * time.Millisecond)
				begin := h.w.Now()
				err := h.holder.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					return lock(ctx, tx, "k")
				}, app.Pessimistic())
				if took := h.w.Now().Sub(begin); i > 0 && took > 2100*time.Millisecond {
					err = errors.Join(err, fmt.Errorf("caller %d has waited for %v", i, took))
				}
				h.failure = errors.Join(h.failure, err)
			})
		}
		return nil
	})
}

// A client crashes while its calls are in the lock wait queue. The key must be free for other clients afterwards.
func TestWaitersOfACrashedClientLeaveNoLock(t *testing.T) {
	t.Parallel()
	runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
		awaited, err := beginAndLock(ctx, h.other, "k")
		if err != nil {
			return err
		}
		for i := range 5 {
			h.w.Go(fmt.Sprint("waiter ", i), func(*sim.Task) {
				ctx, cancel := embed.Context(h.w, time.Minute)
				defer cancel()
				_ = h.holder.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					return lock(ctx, tx, "k")
				}, app.Pessimistic())
			})
		}
		h.task.Sleep(time.Second / 2)
		h.process.Crash()
		h.task.Sleep(10 * time.Second)
		return errors.Join(awaited.Rollback(ctx), h.free(ctx, "k"))
	})
}

// One call needs a hot key and waits for a second key. The waiting call must not delay other calls that need the hot
// key. The second key is held either by one transaction or by many in turn.
//
// That holds only until the call has been overtaken twice, and locks its keys one at a time. With many holders, the
// master branch wakes it so often that this happens while the other calls still run.
func TestFreeHotKeyIsNotAwaited(t *testing.T) {
	t.Parallel()
	for _, holders := range []int{1, 100} {
		t.Run(fmt.Sprint(holders), func(t *testing.T) {
			w, err := sim.New(sim.Config{TiKV85: holders > 1})
			require.NoError(t, err)
			defer w.Close()
			db, _, err := embed.Tasks(w, "client", 1)
			require.NoError(t, err)
			ctx, cancel := embed.Context(w, time.Minute)
			defer cancel()
			var failure error
			var longest time.Duration
			left := 0
			call := func(after, keep time.Duration, keys ...string) {
				left++
				w.Go(fmt.Sprint(left), func(task *sim.Task) {
					defer func() { left-- }()
					task.Sleep(after)
					begin := w.Now()
					err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
						_, err := tx.Lock(ctx, keyList(keys...))
						task.Sleep(keep)
						return err
					}, app.Pessimistic())
					if failure = errors.Join(failure, err); !slices.Contains(keys, "z") {
						longest = max(longest, w.Now().Sub(begin))
					}
				})
			}
			for range holders {
				call(0, 30*time.Second/time.Duration(holders), "z")
			}
			for i := range 100 {
				other := fmt.Sprint("own", i)
				if i == 50 {
					other = "z"
				}
				call(time.Second+time.Duration(i)*100*time.Microsecond, 10*time.Millisecond, "k", other)
			}
			require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return left == 0 }))
			require.NoError(t, failure)
			require.Less(t, longest, 3*time.Second)
		})
	}
}

// Callers of one client get a lock in the order of their calls, regardless of their start_ts and of how long each holds
// the lock.
func TestWaitersGetTheLockInCallOrder(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w, err := sim.New(sim.Config{})
		require.NoError(t, err)
		defer w.Close()
		db, _, err := embed.Tasks(w, "client", 1)
		require.NoError(t, err)
		waiters := rapid.IntRange(2, 12).Draw(t, "waiters")
		asks := rapid.Permutation(slices.Collect(func(yield func(int) bool) {
			for i := range waiters {
				if !yield(i) {
					return
				}
			}
		})).Draw(t, "order of the calls")
		var asked, served []int
		var failure error
		left := waiters
		for i := range waiters {
			hold := time.Duration(rapid.IntRange(0, 5000).Draw(t, "milliseconds")) * time.Millisecond
			w.Go(fmt.Sprint(i), func(task *sim.Task) {
				defer func() { left-- }()
				task.Sleep(time.Duration(i) * 10 * time.Millisecond)
				ctx, cancel := embed.Context(w, time.Hour)
				defer cancel()
				failure = errors.Join(failure, db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					task.Sleep(time.Second + time.Duration(asks[i]-i)*10*time.Millisecond)
					asked = append(asked, i)
					if err := lock(ctx, tx, "k"); err != nil {
						return err
					}
					served = append(served, i)
					task.Sleep(hold)
					return tx.Put([]byte("k"), []byte("v"))
				}, app.Pessimistic()))
			})
		}
		require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return left == 0 }))
		require.NoError(t, failure)
		require.Equal(t, asked, served)
	})
}

// lockOrder returns the order in which the clients a, b and c get a key. They start to wait in that order, and the key
// is released at the given time after client a has started.
func lockOrder(t *testing.T, release time.Duration) (order string) {
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		holder := beginLocking(w, db, "k")
		for i, name := range []string{"a", "b", "c"} {
			waiter := w.Client(name)
			w.Go(name, func(ctx context.Context) error {
				time.Sleep(time.Duration(i) * 200 * time.Millisecond)
				return waiter.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					return tx.Statement(ctx, func(ctx context.Context) error {
						err := lock(ctx, tx, "k")
						order += name
						time.Sleep(20 * time.Millisecond)
						return err
					})
				}, tikvx.Pessimistic())
			})
		}
		time.Sleep(release)
		w.NoErr(holder.Rollback(w.Context()))
		w.Wait()
	})
	return order
}

// A store keeps a waiting request for at most one second. If the key is released before the client's next request
// arrives, the second waiter gets the key. The first waiter keeps its place for the following release.
func TestStatementKeepsItsPlaceWhenItsWaitIsRenewed(t *testing.T) {
	t.Parallel()
	for late := time.Duration(0); late < 10*time.Millisecond; late += 500 * time.Microsecond {
		order := lockOrder(t, txn.LockWait+late)
		require.Contains(t, []string{"abc", "bac"}, order, "released %v late", late)
	}
	require.Equal(t, "abc", lockOrder(t, txn.LockWait+20*time.Millisecond))
}
