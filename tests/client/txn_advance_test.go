package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// inTxn runs f in a task with a new transaction of c.db, which is rolled back afterwards.
func (c *cluster) inTxn(f func(ctx context.Context, tx *app.Txn), opts ...app.TxnOption) {
	c.must(func(ctx context.Context) error {
		tx, err := c.db.Begin(ctx, opts...)
		if err != nil {
			return err
		}
		f(ctx, tx)
		return tx.Rollback(ctx)
	})
}

// readText returns the pairs of some keys as a transaction sees them.
func readText(t *testing.T, ctx context.Context, tx *app.Txn, keys ...string) string {
	pairs, err := tx.BatchGet(ctx, keyList(keys...))
	require.NoError(t, err)
	return formatPairs(pairs)
}

func TestAdvanceReadsNewCommitsAndForgetsEarlierReads(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.put("a=1", "z=1")
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, tx.Put(b("own"), b("1")))
		before := tx.Snapshot()
		require.Equal(t, "a=1", readText(t, ctx, tx, "a"))
		require.NoError(t, update(ctx, c.db, "a=2", "z=2"))
		require.ErrorIs(t, lock(ctx, tx, "z"), app.ErrConflict)

		ts, err := tx.Advance(ctx)
		require.NoError(t, err)
		require.Equal(t, ts, tx.Snapshot().TS())
		require.NoError(t, lock(ctx, tx, "z"))
		require.Equal(t, "a=2 own=1 z=2", readText(t, ctx, tx, "a", "own", "z"))
		require.Equal(t, "1", valueText(ctx, before, "a"), "a snapshot keeps its timestamp and its cache")
		require.ErrorIs(t, errorOf(tx.Snapshot().Get(ctx, b("own"))), app.ErrNotFound)

		commit, err := tx.Commit(ctx)
		require.NoError(t, err)
		require.Greater(t, commit.TS, ts)
	}, app.Pessimistic(), app.CacheTxnReads())
}

// A read that has passed a lock must not keep ignoring that transaction at a later timestamp.
func TestAdvanceSeesACommitWhoseLockWasPassed(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("x=0", "y=0")
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, c.db.Update(ctx, func(_ context.Context, other *app.Txn) error {
			return putPairs(other, "x=1", "y=1")
		}, app.CheckCommitTS(func(ports.Timestamp) bool { // both keys are prewritten
			require.Equal(t, "y=0", readText(t, ctx, tx, "y"))
			return true
		})))
		require.NoError(t, errorOf(tx.Advance(ctx)))
		require.Equal(t, "y=1", readText(t, ctx, tx, "y"))
	}, app.Pessimistic())
}

func TestTxnSnapshotCountsAsARead(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.ErrorIs(t, errorOf(tx.Snapshot(app.ReadCommittedChecked()).Get(ctx, b("a"))), app.ErrNotFound)
		require.NoError(t, update(ctx, c.db, "a=1"))
		require.ErrorIs(t, lock(ctx, tx, "a"), app.ErrConflict)
	}, app.Pessimistic(), app.CacheTxnReads())
}

func TestLockAtChecksItsOwnTimestamp(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=1", "b=1")
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.Equal(t, "a=1 b=1", readText(t, ctx, tx, "a", "b"))
		stale, err := c.db.Timestamp(ctx)
		require.NoError(t, err)
		require.NoError(t, update(ctx, c.db, "a=2", "b=2"))
		require.ErrorIs(t, errorOf(tx.GetForUpdate(ctx, b("a"), app.LockAt(stale))), app.ErrConflict)

		fresh, err := c.db.Timestamp(ctx)
		require.NoError(t, err)
		locked, err := tx.Lock(ctx, keyList("a"), app.LockAt(fresh))
		require.NoError(t, err)
		require.Equal(t, app.Locked{TS: fresh}, locked)
		require.Equal(t, "a=2 b=1", readText(t, ctx, tx, "a", "b"), "only the locked key is read at the new timestamp")
		require.NoError(t, tx.Put(b("a"), b("3")))
		require.NoError(t, errorOf(tx.Commit(ctx)))
	}, app.Pessimistic())
	require.Equal(t, "a=3", c.get("a"))
}

func TestInvalidEngineCallsAreMisuse(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	lockAt := func(ctx context.Context, tx *app.Txn, ts ports.Timestamp) error {
		return errorOf(tx.Lock(ctx, keyList("a"), app.LockAt(ts)))
	}
	var errs []error
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, tx.Insert(b("new"), b("1")))
		errs = append(errs, errorOf(tx.Advance(ctx)), lockAt(ctx, tx, tx.StartTS()), tx.Mark(b("a"), 1, 0),
			tx.Mark(b("new"), app.Unchanged, 0), tx.Mark(b("new"), 1<<15, 0), loopError(tx.Writes(app.Limit(0))),
			app.Savepoint{}.Release(), loopError(app.Savepoint{}.Writes()), loopError(app.Savepoint{}.Before()))
		for _, o := range []app.TxnOption{app.TxnLimits(app.Limits{Txn: -1}), app.Assertions(9)} {
			errs = append(errs, errorOf(c.db.Begin(ctx, o)))
		}
	})
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		for _, ts := range []ports.Timestamp{0, tx.StartTS() - 1, tx.StartTS() + 1<<40, ports.MaxTimestamp} {
			errs = append(errs, lockAt(ctx, tx, ts))
		}
		outer := tx.Savepoint()
		require.NoError(t, tx.Statement(ctx, func(ctx context.Context) error {
			errs = append(errs, errorOf(tx.Advance(ctx)), lockAt(ctx, tx, tx.StartTS()), outer.Release())
			return nil
		}))
	}, app.Pessimistic())
	c.inTxn(func(_ context.Context, tx *app.Txn) {
		require.NoError(t, putPairs(tx, "a=1", "b=1"))
		errs = append(errs, tx.Mark(b("a"), 1, 0), loopError(tx.Writes()), tx.AssertAbsent(b("a")), tx.AssertAbsent(b("c")))
	}, app.Pipelined(), app.Assertions(ports.AssertionsStrict))
	for i, err := range errs {
		require.ErrorIs(t, err, app.ErrMisuse, "call %d", i)
	}
	require.Empty(t, c.seen, "nothing is sent to a store")
}

func TestCachedTxnReadsAreSentOnce(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=1")
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.Equal(t, "a=1", readText(t, ctx, tx, "a", "absent"))
		c.seen = nil
		require.Equal(t, "a=1", readText(t, ctx, tx, "a", "absent"))
		require.ErrorIs(t, errorOf(tx.Get(ctx, b("absent"))), app.ErrNotFound)
		require.Equal(t, "1", valueText(ctx, tx.Snapshot(), "a"))
		require.Empty(t, c.seen)
	}, app.CacheTxnReads())
}

func TestReadsOfFlushedKeysAreCachedUntilTheNextFlush(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("b=old", "c=old")
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, errors.Join(putPairs(tx, "a=1", "y=1", "z=1"), tx.Delete(b("b")), tx.Flush(ctx)))
		require.ErrorIs(t, errorOf(tx.Written(b("a"))), app.ErrNotFound)
		require.Equal(t, "a=1 c=old", readText(t, ctx, tx, "a", "b", "c", "d"))
		c.seen = nil
		require.Equal(t, "a=1 c=old", readText(t, ctx, tx, "a", "b", "c", "d"))
		require.ErrorIs(t, errorOf(tx.Get(ctx, b("b"))), app.ErrNotFound)
		require.Empty(t, c.seen)
		require.Equal(t, "y=1", readText(t, ctx, tx, "y"))
		require.Equal(t, 1, c.seen.count(ports.VerbBufferBatchGet))

		require.NoError(t, errors.Join(putPairs(tx, "a=2", "b=2", "d=2"), tx.Delete(b("c")), tx.Flush(ctx)))
		require.Equal(t, "a=2 b=2 d=2", readText(t, ctx, tx, "a", "b", "c", "d"))
		require.Equal(t, "old", valueText(ctx, tx.Snapshot(app.NotFillCache()), "b"))
	}, app.Pipelined(), app.CacheTxnReads())
}

func TestExistsFollowsWritesAndTransfersNoValue(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.put("a=1", "a\x00=1", "b=1")
	for _, opts := range [][]app.TxnOption{nil, {app.Pipelined(), app.BufferSize(2)}} {
		c.inTxn(func(ctx context.Context, tx *app.Txn) {
			require.NoError(t, errors.Join(tx.Delete(b("b")), putPairs(tx, "c=1", "d=1")))
			for k, want := range map[string]bool{"a": true, "a\x00\x00": false, "b": false, "c": true, "m": false} {
				found, err := tx.Exists(ctx, b(k))
				require.NoError(t, err)
				require.Equal(t, want, found, k)
			}
			require.False(t, tx.Finished())
			require.NoError(t, tx.Rollback(ctx))
			require.True(t, tx.Finished())
		}, opts...)
	}
	require.Zero(t, c.seen.count(ports.VerbGet))
	c.awaitUnlocked(time.Second)
	c.do(func(ctx context.Context) {
		found, err := c.db.SnapshotAt(ports.MaxTimestamp).Exists(ctx, b("b"))
		require.NoError(t, err)
		require.True(t, found)
	})
}
