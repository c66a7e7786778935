package lease

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// commitByHand is [Lease.Update] without retries, through [Lease.Begin].
func commitByHand(
	l *Lease, ctx context.Context, fn func(context.Context, *app.Txn) error, opts ...app.TxnOption,
) error {
	tx, err := l.Begin(ctx, opts...)
	if err != nil {
		return err
	}
	defer tx.Rollback(ctx)
	if err := fn(ctx, tx); err != nil {
		return err
	}
	return errorOf(tx.Commit(ctx))
}

// A bound at the lease's expiry, even with a check that the lease has not ended, is no fence: Release does not know of
// the commit in flight, which lands in the successor's tenure. Begin's commit is aborted.
func TestExpiryIsNoFenceAfterRelease(t *testing.T) {
	for _, isFenced := range []bool{false, true} {
		result := simtest.Try(t, twoRegions(), 1, func(sw *simtest.World, _ *app.Client) {
			w := newWorld(sw, app.FastCommits())
			first := w.acquire(w.ada)
			begin := first.Begin
			if !isFenced {
				begin = func(ctx context.Context, _ ...app.TxnOption) (*app.Txn, error) {
					return w.ada.Begin(ctx, app.AlsoValidUntil(func(context.Context, ports.Timestamp) (ports.Timestamp, error) {
						return first.expiry(), first.Context().Err()
					}))
				}
			}
			tx, err := begin(w.ctx)
			w.NoErr(err)
			w.NoErr(writeToken(first)(w.ctx, tx))
			deliver := w.holdPrewrite(dataKey)
			ctx, cancel := context.WithTimeout(w.ctx, 50*time.Millisecond)
			defer cancel()
			require.Equal(w, app.Unknown, app.OutcomeOf(errorOf(tx.Commit(ctx))))
			w.release(first)
			second := w.acquire(w.bob)
			w.readData()
			deliver()
			w.release(second)
			w.checkVersions()
		})
		if isFenced {
			require.Empty(t, result.Failures)
		} else {
			require.Len(t, result.Failures, 1)
			require.Contains(t, result.Failures[0].Text, "stale write")
		}
	}
}

func TestBegunTransactionCannotCommitAfterATakeover(t *testing.T) {
	runBoth(t, func(w *world) {
		first := w.acquire(w.ada)
		tx, err := first.Begin(w.ctx)
		w.NoErr(err)
		w.NoErr(writeToken(first)(w.ctx, tx))
		w.stepClock(pastTTL)
		second := w.acquire(w.bob)
		w.NoErr(first.Context().Err())
		_, err = tx.Commit(w.ctx)
		require.ErrorIs(w, err, ErrLost)
		require.Equal(w, app.Aborted, app.OutcomeOf(err))
		require.False(w, app.Retryable(err))
		require.ErrorIs(w, errorOf(first.Begin(w.ctx)), ErrLost)
		w.NoErr(commitByHand(second, w.ctx, writeToken(second)))
		w.release(first, second)
	})
}

func TestReleaseDoesNotWaitForOpenOrFinishedTransactions(t *testing.T) {
	runBoth(t, func(w *world) {
		l := w.acquire(w.ada)
		committed, err := l.Begin(w.ctx)
		w.NoErr(err)
		w.NoErr(writeToken(l)(w.ctx, committed))
		commit, err := committed.Commit(w.ctx)
		w.NoErr(err)
		require.NotZero(w, commit.TS)
		require.ErrorIs(w, errorOf(committed.Commit(w.ctx)), app.ErrFinished)

		open, err := l.Begin(w.ctx, app.Pessimistic())
		w.NoErr(err)
		w.NoErr(errorOf(open.Lock(w.ctx, [][]byte{[]byte(dataKey)})))
		require.Empty(w, l.calls, "a transaction that is dropped would leak")

		began := time.Now()
		w.release(l)
		_, err = open.Commit(w.ctx)
		require.ErrorIs(w, err, ErrReleased, "a lock needs the lease as a write does")
		require.EqualError(w, err, "tikvx: commit: cancelled: lease released")
		second := w.acquire(w.bob)
		w.NoErr(commitByHand(second, w.ctx, writeToken(second)))
		require.Less(w, time.Since(began), 100*time.Millisecond)
		require.Equal(w, ErrReleased, errorOf(l.Begin(w.ctx)))
		w.release(second)
	})
}

func TestBegunTransactionWithoutWritesNeedsOnlyToStartInTime(t *testing.T) {
	runBoth(t, func(w *world) {
		before, err := w.ada.Timestamp(w.ctx)
		w.NoErr(err)
		l := w.acquire(w.ada)
		require.ErrorIs(w, errorOf(l.Begin(w.ctx, app.StartAt(before), app.HoldGC())), app.ErrMisuse)
		tx, err := l.Begin(w.ctx, app.Serializable())
		w.NoErr(err)
		undone := tx.Savepoint()
		w.NoErr(errors.Join(writeToken(l)(w.ctx, tx), undone.Rollback()))
		w.stepClock(pastTTL)
		require.ErrorIs(w, errorOf(l.Begin(w.ctx)), ErrLost)

		second := w.acquire(w.bob)
		w.NoErr(second.Update(w.ctx, writeToken(second)))
		require.ErrorIs(w, errorOf(tx.Get(w.ctx, []byte(dataKey))), app.ErrNotFound)
		commit, err := tx.Commit(w.ctx)
		w.NoErr(err)
		require.Equal(w, app.NothingToCommit, commit.Mode)
		w.release(l, second)
	})
}

func TestCommitThatWritesItsOwnLeaseRollsBack(t *testing.T) {
	run(t, func(w *world) {
		l := w.acquire(w.ada)
		for _, opt := range []app.TxnOption{nil, app.Pessimistic(), app.Pipelined()} {
			tx, err := l.Begin(w.ctx, opt)
			w.NoErr(err)
			w.NoErr(errors.Join(writeToken(l)(w.ctx, tx), tx.Delete([]byte(leaseKey))))
			_, err = tx.Commit(w.ctx)
			require.ErrorIs(w, err, app.ErrMisuse)
			require.Equal(w, app.Aborted, app.OutcomeOf(err))
			require.True(w, tx.Finished())
		}
		w.NoErr(errorOf(w.holder()))
		require.Empty(w, w.versions(dataKey))
		w.release(l)
	})
}

// The fence's timestamps do not keep a search from reducing.
func TestSearchOfTwoHoldersThatCommitByHand(t *testing.T) {
	bounds, written := sim.Bounds{AllOrders: true, Reduce: true, NoExpiries: testing.Short()}, 0
	simtest.Exhaust(t, twoRegions(), bounds, func(sw *simtest.World, _ *app.Client) {
		w := newWorld(sw)
		for i, db := range []*app.Client{w.ada, w.bob} {
			w.Go(fmt.Sprint("holder", i), func(ctx context.Context) error {
				l, err := TryAcquire(ctx, db, []byte(leaseKey))
				if err != nil {
					return nil // the other task has the lease
				}
				put := func(_ context.Context, tx *app.Txn) error { return tx.Put([]byte("x"), []byte("v")) }
				if err := commitByHand(l, ctx, put); app.OutcomeOf(err) == app.Unknown {
					return err
				}
				return l.Release(ctx)
			})
		}
		w.Wait()
		written = max(written, len(w.versions("x")))
	})
	require.Equal(t, 2, written)
}
