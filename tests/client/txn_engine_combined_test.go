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

// unbounded is a bound that accepts every commit timestamp.
func unbounded(context.Context, ports.Timestamp) (ports.Timestamp, error) {
	return ports.MaxTimestamp, nil
}

// delayKey returns a hook that holds back the requests that begin with key.
func (c *cluster) delayKey(key string, d time.Duration) app.RequestOption {
	return app.Hooks(admitFunc(func(_ context.Context, _ app.RequestStart, first []byte) ([]byte, error) {
		if string(first) == key {
			c.w.Current().Sleep(d)
		}
		return nil, nil
	}))
}

// A statement finds a row absent, and is repeated because another transaction has created the row meanwhile.
func TestRepeatedStatementDropsItsAssertions(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("kept=1")
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, tx.AssertExists(b("kept")))
		start := tx.Savepoint()
		require.NoError(t, putPairs(tx, "row=1", "index=1"))
		require.NoError(t, errors.Join(tx.AssertAbsent(b("row")), tx.AssertAbsent(b("index"))))
		require.NoError(t, update(ctx, c.db, "row=other", "index=other"))
		require.ErrorIs(t, errorOf(tx.Lock(ctx, keyList("row"), app.LockAt(tx.StartTS()))), app.ErrConflict)
		require.NoError(t, start.Rollback())
		require.ErrorIs(t, tx.AssertAbsent(b("kept")), app.ErrMisuse, "an earlier assertion stays")

		ts, err := c.db.Timestamp(ctx)
		require.NoError(t, err)
		require.NoError(t, errors.Join(putPairs(tx, "row=2"), tx.AssertExists(b("row"))))
		require.NoError(t, errors.Join(errorOf(tx.Lock(ctx, keyList("row"), app.LockAt(ts))), start.Release()))
		require.NoError(t, errorOf(tx.Commit(ctx)))
	}, app.Pessimistic(), app.Assertions(ports.AssertionsStrict))
	require.Equal(t, "index=other row=2", c.get("index", "row"))
}

func TestPrewritesAfterABoundAreOfferedAndCounted(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	var log offerLog
	var cost app.Cost
	c.must(func(ctx context.Context) error {
		return c.db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "a=1", "x=1") },
			app.ValidUntil(unbounded), app.Hooks(&log), app.ReportCost(&cost))
	})
	require.ElementsMatch(t, []string{"Prewrite a", "Prewrite x"}, log.offers)
	require.Positive(t, cost.Phases.Prewrite)
}

func TestCommitThatIsCancelledInItsBoundSendsNothing(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db, _ := c.client("fast", app.FastCommits())
	var err error
	c.do(func(ctx context.Context) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		err = db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "a=1") },
			app.ValidUntil(func(context.Context, ports.Timestamp) (ports.Timestamp, error) {
				cancel()
				return ports.MaxTimestamp, nil
			}))
	})
	require.ErrorIs(t, err, app.ErrCancelled)
	require.Equal(t, app.Aborted, app.OutcomeOf(err))
	require.Zero(t, c.seen.count(ports.VerbPrewrite))
}

func TestCommitThatTimesOutInItsBoundSendsNothing(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db, _ := c.client("fast", app.FastCommits(), app.WithDefaultTimeout(time.Second))
	var err error
	c.do(func(context.Context) {
		err = db.Update(context.Background(), func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "a=1") },
			app.ValidUntil(func(context.Context, ports.Timestamp) (ports.Timestamp, error) {
				c.w.Current().Sleep(10 * time.Second)
				return ports.MaxTimestamp, nil
			}))
	})
	require.ErrorIs(t, err, app.ErrUnavailable)
	require.Equal(t, app.Aborted, app.OutcomeOf(err))
	require.Zero(t, c.seen.count(ports.VerbPrewrite))
}

func TestCodesInABoundsErrorDoNotDescribeTheCommit(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, putPairs(tx, "a=1"))
		_, err := tx.Commit(ctx)
		require.ErrorIs(t, err, app.ErrAssertion)
		require.ErrorIs(t, err, errSchemaChanged)
		require.NotErrorIs(t, err, app.ErrConflict)
	}, app.ValidUntil(func(context.Context, ports.Timestamp) (ports.Timestamp, error) {
		return 0, errors.Join(errSchemaChanged, app.ErrConflict)
	}))
}

func TestDelayedLockCallsDoNotBlockTheClientsQueue(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	lockKey := func(ctx context.Context, opts ...app.TxnOption) error {
		return c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error { return lock(ctx, tx, "a") },
			append(opts, app.Pessimistic())...)
	}
	for range 5 {
		task := c.start(func(ctx context.Context) { require.NoError(t, lockKey(ctx, c.delayKey("a", time.Second))) })
		defer c.await(task)
	}
	took := c.must(func(ctx context.Context) error {
		c.w.Current().Sleep(10 * time.Millisecond)
		return lockKey(ctx)
	})
	require.Less(t, took, 200*time.Millisecond)
}

func TestRollbackDoesNotWaitForADelayedFlush(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, errors.Join(putPairs(tx, "a=1"), tx.Flush(ctx), putPairs(tx, "b=1"), tx.Flush(ctx)))
		require.NoError(t, putPairs(tx, "x=1234567890"), "this write fills the buffer")
		c.w.Current().Sleep(time.Second)
	}, app.Pipelined(), app.BufferSize(10), c.delayKey("x", 4*time.Second))
	c.awaitUnlocked(time.Second)
	c.do(func(context.Context) { c.w.Current().Sleep(5 * time.Second) })
	require.Equal(t, 2, c.seen.count(ports.VerbFlush))
}

func TestLateAdmissionTakesNoLock(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	db, _ := c.client("engine", app.FastCommits(), app.WithDefaultTimeout(time.Second))
	for _, kind := range []app.TxnOption{nil, app.TwoPhaseOnly(), app.Pessimistic(), app.Pipelined()} {
		var err error
		c.do(func(context.Context) {
			err = db.Update(context.Background(), func(ctx context.Context, tx *app.Txn) error {
				require.NoError(t, putPairs(tx, "a=1", "x=1"))
				if err := lock(ctx, tx, "a", "x"); !errors.Is(err, app.ErrMisuse) {
					return err
				}
				return tx.Flush(ctx) // a pipelined transaction locks by flushing
			}, kind, c.delayKey("x", 3*time.Second))
		})
		require.ErrorIs(t, err, app.ErrUnavailable)
		require.Equal(t, app.Aborted, app.OutcomeOf(err))
		c.awaitUnlocked(time.Second)
		c.seen = nil
		c.do(func(context.Context) { c.w.Current().Sleep(5 * time.Second) })
		for _, verb := range []ports.Verb{ports.VerbPrewrite, ports.VerbPessimisticLock, ports.VerbFlush} {
			require.Zero(t, c.seen.count(verb), verb.Command().Name)
		}
		require.Empty(t, c.get("a", "x"))
	}
}

func TestScopedHookSeesEveryKindOfCall(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.put("a=1", "x=1")
	refuse := app.Hooks(admitFunc(func(context.Context, app.RequestStart, []byte) ([]byte, error) {
		return nil, errOverBudget
	}))
	errs := map[string]error{}
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		s := tx.Snapshot()
		errs["get"] = errorOf(tx.Get(ctx, b("a")))
		errs["exists"] = errorOf(tx.Exists(ctx, b("a")))
		errs["scan"] = loopError(tx.Scan(ctx))
		it := tx.Iterator(ctx)
		it.Next()
		errs["iterator"] = it.Err()
		errs["txn delete range"] = tx.DeleteRange(ctx, keyRange("a", "z"))
		errs["versions"] = loopError(s.ScanVersions(ctx))
		errs["version"] = errorOf(s.GetVersion(ctx, b("a")))
		errs["statement"] = tx.Statement(ctx, func(ctx context.Context) error { return lock(ctx, tx, "a") })
		errs["newest"] = errorOf(c.db.Get(ctx, b("a"), refuse))
		errs["newest snapshot"] = errorOf(c.db.SnapshotAt(ports.MaxTimestamp, refuse).Get(ctx, b("a")))
		errs["delete range"] = errorOf(c.db.DeleteRange(ctx, keyRange("a", "z"), refuse))
		errs["admin delete range"] = errorOf(c.db.Admin().DeleteRange(ctx, keyRange("a", "z"), refuse))
	}, app.Pessimistic(), refuse)
	for name, err := range errs {
		require.ErrorIs(t, err, errOverBudget, name)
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

// A reader that meets a secondary lock without a primary rolls the transaction back when the lock's TTL expires.
func TestReadersDoNotAbortACommitWhosePrimaryIsDelayed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	for _, fast := range []app.ClientOption{nil, app.FastCommits()} {
		db, _ := c.client("engine", fast)
		c.put("x=0")
		var err error
		runs := 0
		commit := c.start(func(ctx context.Context) {
			err = db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
				runs++
				return putPairs(tx, "a=1", "x=1")
			}, c.delayKey("a", 10*time.Second))
		})
		c.do(func(context.Context) { c.w.Current().Sleep(5 * time.Second) })
		require.Equal(t, "x=0", c.get("x"))
		c.await(commit)
		require.NoError(t, err)
		require.Equal(t, 1, runs)
	}
}

func TestCostDoesNotCountSkippedKeysAsLocked(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=1", "b=1", "d=1")
	var cost app.Cost
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, errorOf(tx.Lock(ctx, keyList("a", "b", "c"), app.OnlyIfExists())))
		require.NoError(t, tx.Statement(ctx, func(ctx context.Context) error { // a single key is locked with force
			return errors.Join(errorOf(tx.Lock(ctx, keyList("d"), app.OnlyIfExists())),
				errorOf(tx.Lock(ctx, keyList("e"), app.OnlyIfExists())))
		}))
	}, app.Pessimistic(), app.ReportCost(&cost))
	require.Equal(t, 3, cost.Locking.Keys)
}
