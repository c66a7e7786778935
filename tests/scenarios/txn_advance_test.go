package scenarios_test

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

// lockAtNow locks keys at a new timestamp, like a statement that has read at that timestamp.
func lockAtNow(ctx context.Context, db *app.Client, tx *app.Txn, keys ...string) error {
	ts, err := db.Timestamp(ctx)
	if err != nil {
		return err
	}
	return errorOf(tx.Lock(ctx, keyList(keys...), app.LockAt(ts)))
}

func TestOmittedEntryThatHidesAChangeAbortsTheTransaction(t *testing.T) {
	t.Parallel()
	entries := map[string]func(*app.Txn) error{
		"same": func(tx *app.Txn) error {
			return errors.Join(putPairs(tx, "same=1"), tx.Mark(b("same"), app.Unchanged, 0))
		},
		"absent": func(tx *app.Txn) error {
			return errors.Join(tx.Delete(b("absent")), tx.Mark(b("absent"), app.Unchanged, 0))
		},
		"fresh": func(tx *app.Txn) error {
			return errors.Join(putPairs(tx, "fresh=1"), tx.Mark(b("fresh"), app.Fresh, 0), tx.Delete(b("fresh")))
		},
	}
	uses := map[string]func(ctx context.Context, db *app.Client, tx *app.Txn, key string) error{
		"LockAt": func(ctx context.Context, db *app.Client, tx *app.Txn, key string) error {
			return errors.Join(tx.Delete(b(key)), tx.Insert(b(key), b("own")), lockAtNow(ctx, db, tx, key))
		},
		"GetForUpdate": func(ctx context.Context, _ *app.Client, tx *app.Txn, key string) error {
			return errors.Join(errorOf(tx.Advance(ctx)), errorOf(tx.GetForUpdate(ctx, b(key))))
		},
		"Statement": func(ctx context.Context, _ *app.Client, tx *app.Txn, key string) error {
			return tx.Statement(ctx, func(ctx context.Context) error { return lock(ctx, tx, key) })
		},
		"commit after Advance": func(ctx context.Context, _ *app.Client, tx *app.Txn, key string) error {
			return errors.Join(errorOf(tx.Advance(ctx)), tx.Put(b(key), b("own")))
		},
		"blind commit": func(_ context.Context, _ *app.Client, tx *app.Txn, key string) error {
			return tx.Put(b(key), b("own"))
		},
	}
	for key, omit := range entries {
		for name, use := range uses {
			t.Run(key+"/"+name, func(t *testing.T) {
				c := newCluster(t)
				c.put("same=1")
				c.inTxn(func(ctx context.Context, tx *app.Txn) {
					require.NoError(t, errors.Join(omit(tx), update(ctx, c.db, key+"=other")))
					if err := use(ctx, c.db, tx, key); err != nil {
						require.ErrorIs(t, err, app.ErrTxnAborted)
					}
					require.ErrorIs(t, errorOf(tx.Commit(ctx)), app.ErrTxnAborted)
				}, app.Pessimistic())
				require.Equal(t, key+"=other", c.get(key))
			})
		}
	}
}

// The statement reads a snapshot of its own, and a lock moves the read timestamp before the entry is marked.
func TestOmittedEntryHidesAChangeFromBeforeALock(t *testing.T) {
	t.Parallel()
	for name, move := range map[string]func(context.Context, *app.Txn, ports.Timestamp) error{
		"Shared": func(ctx context.Context, tx *app.Txn, ts ports.Timestamp) error {
			return errors.Join(putPairs(tx, "child=c"), errorOf(tx.Lock(ctx, keyList("parent"), app.Shared(), app.LockAt(ts))))
		},
		"GetForUpdate": func(ctx context.Context, tx *app.Txn, _ ports.Timestamp) error {
			return errorOf(tx.GetForUpdate(ctx, b("row")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.put("index=1", "parent=p")
			c.inTxn(func(ctx context.Context, tx *app.Txn) {
				ts, err := c.db.Timestamp(ctx)
				require.NoError(t, errors.Join(err, update(ctx, c.db, "index=other", "row=other"), move(ctx, tx, ts)))
				require.NoError(t, errors.Join(putPairs(tx, "index=1"), tx.Mark(b("index"), app.Unchanged, 0)))
				require.NoError(t, putPairs(tx, "index=2"))
				require.ErrorIs(t, lockAtNow(ctx, c.db, tx, "index"), app.ErrTxnAborted)
			}, app.Pessimistic())
			require.Equal(t, "index=other", c.get("index"))
		})
	}
}

func TestOmittedEntryThatHidesNothingCanBeOverwritten(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		unchanged := func(key string) error { return errors.Join(putPairs(tx, key+"=1"), tx.Mark(b(key), app.Unchanged, 0)) }
		require.NoError(t, update(ctx, c.db, "newer=1")) // the statement reads a later snapshot than the transaction
		require.NoError(t, errors.Join(unchanged("newer"), unchanged("not stored")))
		attempt := tx.Savepoint()
		require.NoError(t, errors.Join(unchanged("undone"), attempt.Rollback(), update(ctx, c.db, "undone=1")))
		require.NoError(t, putPairs(tx, "newer=2", "not stored=2", "undone=2"))
		require.NoError(t, lockAtNow(ctx, c.db, tx, "newer", "not stored", "undone"))
		require.NoError(t, errorOf(tx.Commit(ctx)))
	}, app.Pessimistic())
	require.Equal(t, "newer=2 not stored=2 undone=2", c.get("newer", "not stored", "undone"))
}

// A lock with OnlyIfExists does not learn when its key has last changed, so it takes a wrong entry for a change.
func TestOnlyIfExistsAbortsForAWrongEntry(t *testing.T) {
	t.Parallel()
	for entry, want := range map[string]error{"a=1": nil, "a=wrong": app.ErrTxnAborted} {
		c := newCluster(t)
		c.put("a=1")
		c.inTxn(func(ctx context.Context, tx *app.Txn) {
			require.NoError(t, errors.Join(putPairs(tx, entry), tx.Mark(b("a"), app.Unchanged, 0)))
			require.NoError(t, errorOf(tx.Advance(ctx)))
			require.ErrorIs(t, errorOf(tx.Lock(ctx, keyList("a"), app.OnlyIfExists())), want)
		}, app.Pessimistic())
	}
}

// The attempt's rollback removes the entry, so the next attempt reads the new version.
func TestChangeAfterLockAtRepeatsAStatementWithAnOmittedEntry(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=1")
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		attempt := tx.Savepoint()
		ts, err := c.db.Timestamp(ctx)
		require.NoError(t, errors.Join(err, putPairs(tx, "a=1"), tx.Mark(b("a"), app.Unchanged, 0), update(ctx, c.db, "a=2")))
		var e *app.Error
		require.ErrorAs(t, errorOf(tx.Lock(ctx, keyList("a"), app.LockAt(ts))), &e)
		require.True(t, e.Code == app.ErrConflict && e.CallOnly, "%v", e)

		require.NoError(t, errors.Join(attempt.Rollback(), putPairs(tx, "a=2"), tx.Mark(b("a"), app.Unchanged, 0)))
		require.NoError(t, lockAtNow(ctx, c.db, tx, "a"))
		require.NoError(t, errorOf(tx.Commit(ctx)))
	}, app.Pessimistic())
}

func TestSharedLockAtLeavesTheCheckOfThePrimaryToItsOwnLock(t *testing.T) {
	t.Parallel()
	for _, locksChild := range []bool{true, false} {
		c := newCluster(t)
		c.put("parent=p", "child=a")
		c.inTxn(func(ctx context.Context, tx *app.Txn) {
			require.Equal(t, "child=a", readText(t, ctx, tx, "child"))
			require.NoError(t, update(ctx, c.db, "child=b"))
			ts, err := c.db.Timestamp(ctx)
			require.NoError(t, errors.Join(err, putPairs(tx, "child=c")))
			require.NoError(t, errorOf(tx.Lock(ctx, keyList("parent"), app.Shared(), app.LockAt(ts))))
			if !locksChild { // the write then rests on the transaction's own read
				require.ErrorIs(t, errorOf(tx.Commit(ctx)), app.ErrConflict)
				return
			}
			require.NoError(t, errorOf(tx.Lock(ctx, keyList("child"), app.LockAt(ts))))
			require.NoError(t, errorOf(tx.Commit(ctx)))
		}, app.Pessimistic())
		c.awaitUnlocked(time.Second)
	}
}

// The statement reads the key, another transaction changes it, and the statement locks the changed version without
// LockAt, as SELECT FOR UPDATE may. Its write would lose the other one.
func TestLockAtChecksKeysThatAreLockedAlready(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	for _, opts := range [][]app.LockOption{nil, {app.ReturnValues()}, {app.Shared()}} {
		c.inTxn(func(ctx context.Context, tx *app.Txn) {
			require.NoError(t, lock(ctx, tx, "primary"))
			lockAt := func(ts ports.Timestamp) error {
				return errorOf(tx.Lock(ctx, keyList("a"), append(opts, app.LockAt(ts))...))
			}
			stale, err := c.db.Timestamp(ctx)
			require.NoError(t, err)
			require.NoError(t, update(ctx, c.db, "a=1"))
			require.NoError(t, errorOf(tx.Lock(ctx, keyList("a"), opts...)))
			require.ErrorIs(t, lockAt(stale), app.ErrConflict)

			fresh, err := c.db.Timestamp(ctx)
			require.NoError(t, err)
			require.NoError(t, lockAt(fresh))
			require.NoError(t, errorOf(tx.Commit(ctx)))
		}, app.Pessimistic())
		c.awaitUnlocked(time.Second)
	}
}
