package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// runCrowd runs fifty writers in ten clients, on a store that serves perSecond reads and as many writes. Each writer
// calls write once, and again until the duration is over. No call may fail. It returns the requests for each commit.
func runCrowd(t *testing.T, perSecond int, duration time.Duration, write func(*app.Client) error) float64 {
	capacity := sim.Capacity{PerSecond: perSecond}
	w, err := sim.New(sim.Config{Seed: 1, Stores: 1, Splits: keyList("n/"), Reads: capacity, Writes: capacity})
	require.NoError(t, err)
	defer w.Close()
	var dbs [10]*app.Client
	for i := range dbs {
		dbs[i], _, err = embed.Tasks(w, fmt.Sprint("client", i), uint64(i)+100)
		require.NoError(t, err)
	}
	requests, calls, running, began := 0, 0, 50, w.Now()
	w.Intercept(ports.VerbNone, func(*sim.Exchange) { requests++ })
	var failure error
	for i := range running {
		w.Go("writer", func(*sim.Task) {
			for again := true; again; again = w.Now().Sub(began) < duration {
				if err := write(dbs[i%len(dbs)]); err != nil {
					failure = err
				}
				calls++
			}
			running--
		})
	}
	require.True(t, w.Run(began.Add(5*time.Minute), func() bool { return running == 0 }))
	require.NoError(t, failure)
	return float64(requests) / float64(calls)
}

// Status checks and early requests of the waiters would delay the holders, so that still more waits run out.
func TestLockWaitersLeaveASlowStoreToTheHolders(t *testing.T) {
	t.Parallel()
	for _, perSecond := range sized([]int{25, 50}, []int{25}) {
		requests := runCrowd(t, perSecond, 45*time.Second, func(db *app.Client) error {
			return db.Update(context.Background(), func(ctx context.Context, tx *app.Txn) error {
				if _, err := tx.GetForUpdate(ctx, []byte("count")); err != nil && !errors.Is(err, app.ErrNotFound) {
					return err
				}
				return tx.Put([]byte("count"), []byte("v"))
			}, app.Pessimistic())
		})
		require.LessOrEqual(t, requests, 10.0, "%d writes a second", perSecond)
	}
}

// Each writer counts the seats, takes one, and writes the count in another region. The losers fail on the count before
// they lock a seat, so that the scans of the retries have no locks to check.
func TestSerializableLosersLockNothingInTheScannedRange(t *testing.T) {
	t.Parallel()
	seats := 0
	requests := runCrowd(t, 100, 0, func(db *app.Client) error {
		seats++
		seat := fmt.Append(nil, "n/", seats)
		return db.Update(context.Background(), func(ctx context.Context, tx *app.Txn) error {
			taken := 0
			for _, err := range tx.Scan(ctx, app.Prefix([]byte("n/")), app.KeysOnly()) {
				if err != nil {
					return err
				}
				taken++
			}
			return errors.Join(tx.Put([]byte("count"), fmt.Append(nil, taken+1)), tx.Put(seat, []byte("taken")))
		}, app.Serializable())
	})
	require.LessOrEqual(t, requests, 40.0)
}

// A key passes to a new holder while a call waits for it at the store. The call may skip a status check, which must not
// delay its result.
func TestNewHolderDoesNotProlongALockWait(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	lives := func(context.Context, *holderTest, *sim.Task, *app.Txn) error { return nil }
	dies := func(_ context.Context, h *holderTest, _ *sim.Task, _ *app.Txn) error {
		h.process.Crash()
		return nil
	}
	for name, c := range map[string]struct {
		// holderKey and waiterKey are the keys that the two transactions lock before "k".
		holderKey, waiterKey string
		then                 func(context.Context, *holderTest, *sim.Task, *app.Txn) error
		wait                 time.Duration
		want                 error
		within               time.Duration
	}{
		"the holder dies":               {"", "", dies, time.Minute, nil, 3700 * ms},
		"the holder dies, later lock":   {"x", "y", dies, time.Minute, nil, 3150 * ms},
		"it dies within its commit":     {"x", "", diesAfterItsPrimary, time.Minute, nil, 1000 * ms},
		"the same, later lock":          {"x", "y", diesAfterItsPrimary, time.Minute, nil, 120 * ms},
		"the wait ends at once":         {"", "", lives, 500 * ms, app.ErrLockTimeout, 520 * ms},
		"the wait ends after a renewal": {"", "", lives, 1200 * ms, app.ErrLockTimeout, 1220 * ms},
		"a deadlock":                    {"", "y", locksY, time.Minute, nil, 200 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
				first, err := beginAndLock(ctx, h.other, "k")
				require.NoError(t, err)
				holder, waiter := beginWithLock(ctx, t, h.holder, c.holderKey), beginWithLock(ctx, t, h.other, c.waiterKey)
				aged := false
				h.w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
					x.OnReply(func(r ports.Reply) {
						errs := r.(*ports.PessimisticLockReply).Errors
						aged = aged || x.Client == "other" && len(errs) > 0 && errs[0].Lock.DurationToLastUpdate > 0
					})
				})
				h.w.Go("holder", func(task *sim.Task) { // the store grants the key to the older transaction
					if lockFairly(ctx, holder, time.Minute) == nil {
						h.failure = errors.Join(h.failure, c.then(ctx, h, task, holder))
					}
				})
				h.run(func(ctx context.Context, task *sim.Task) {
					task.Sleep(30 * ms)
					h.failure = errors.Join(h.failure, first.Rollback(ctx))
				})
				began := h.w.Now()
				err = lockFairly(ctx, waiter, c.wait)
				require.ErrorIs(t, err, c.want)
				require.True(t, aged, "the store has reported no new holder")
				require.Less(t, h.w.Now().Sub(began), c.within)
				return nil
			})
		})
	}
}

// lockFairly locks "k" in a statement. Its request stays in the store's queue when the key changes hands.
func lockFairly(ctx context.Context, tx *app.Txn, wait time.Duration) error {
	return tx.Statement(ctx, func(ctx context.Context) error {
		_, err := tx.Lock(ctx, keyList("k"), app.ReturnValues(), app.WaitUpTo(wait))
		return err
	})
}

// beginWithLock begins a pessimistic transaction, which locks the key unless that is empty.
func beginWithLock(ctx context.Context, t *testing.T, db *app.Client, key string) *app.Txn {
	tx, err := db.Begin(ctx, app.Pessimistic())
	require.NoError(t, err)
	if key != "" {
		require.NoError(t, lock(ctx, tx, key))
	}
	return tx
}

// diesAfterItsPrimary commits the primary, and crashes before the commit of "k" arrives.
func diesAfterItsPrimary(ctx context.Context, h *holderTest, _ *sim.Task, tx *app.Txn) error {
	h.w.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
		if string(x.Request.(*ports.CommitRequest).Keys[0]) == "k" {
			x.Hold()
		}
	})
	if err := tx.Put([]byte("k"), []byte("v")); err != nil {
		return err
	}
	_, err := tx.Commit(ctx)
	h.process.Crash()
	return err
}

// locksY closes a cycle after the waiter has renewed its wait, and rolls back when the store reports the deadlock.
func locksY(ctx context.Context, _ *holderTest, task *sim.Task, tx *app.Txn) error {
	task.Sleep(120 * time.Millisecond)
	if err := lock(ctx, tx, "y"); !errors.Is(err, app.ErrDeadlock) {
		return errors.Join(errors.New("the deadlock was not detected"), err)
	}
	return tx.Rollback(ctx)
}
