package scenarios_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// The commit waits for a live lock on "b" when the prewrite of "c" finds a newer version.
func TestConflictEndsTheWaitForAnotherKey(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "b", "c")
	older := c.now()
	tx := c.begin(c.db, "a=mine", "b=mine", "c=mine")
	c.put("c=other")
	c.w.Engine().Prewrite(&ports.PrewriteRequest{
		Mutations: []ports.Mutation{{Key: b("b"), Value: b("v")}}, Primary: b("b"), StartTS: older, TTL: 60_000,
	}, &ports.PrewriteReply{})
	c.w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
		if string(x.Request.(*ports.PrewriteRequest).Mutations[0].Key) == "c" {
			x.Delay(100 * time.Millisecond)
		}
	})
	var err error
	took := c.do(func(ctx context.Context) { _, err = tx.Commit(ctx) })
	require.ErrorIs(t, err, app.ErrConflict)
	require.Less(t, took, 200*time.Millisecond)
	require.Positive(t, c.seen.count(ports.VerbCheckTxnStatus), "the commit has met the lock")
}

// The smallest key is inserted and deleted again, so it gets no lock and cannot be the primary.
func TestLockedKeyIsThePrimaryOfADeletedInsert(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "b", "c")
	var primaries []string
	c.w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
		primaries = append(primaries, string(x.Request.(*ports.PrewriteRequest).Primary))
	})
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, errors.Join(tx.Insert(b("a"), b("1")), tx.Delete(b("a")), lock(ctx, tx, "b", "c")))
		require.NoError(t, errorOf(tx.Commit(ctx)))
	})
	require.Equal(t, []string{"b", "b", "b"}, primaries)
	c.awaitUnlocked(time.Second)
}

// The transaction's first Lock call fails, so the commit needs another primary.
func TestCommitSucceedsAfterAFailedInsertIsUndone(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=old")
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		savepoint := tx.Savepoint()
		require.NoError(t, tx.Insert(b("a"), b("mine")))
		require.ErrorIs(t, lock(ctx, tx, "a"), app.ErrKeyExists)
		require.NoError(t, errors.Join(savepoint.Rollback(), putPairs(tx, "b=1")))
		require.NoError(t, errorOf(tx.Commit(ctx)))
	}, app.Pessimistic())
	require.Equal(t, "a=old b=1", c.get("a", "b"))
}

func TestOnlyPrewritesAfterALockHaveAForUpdateTS(t *testing.T) {
	t.Parallel()
	for _, locked := range [][]string{nil, {"a"}} {
		c := newCluster(t)
		var forUpdateTS ports.Timestamp
		var actions int
		c.w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
			r := x.Request.(*ports.PrewriteRequest)
			forUpdateTS, actions = r.ForUpdateTS, len(r.Actions)
		})
		c.inTxn(func(ctx context.Context, tx *app.Txn) {
			require.NoError(t, errors.Join(lock(ctx, tx, locked...), putPairs(tx, "a=1", "b=1")))
			require.NoError(t, errorOf(tx.Commit(ctx)))
		}, app.Pessimistic())
		require.Equal(t, len(locked) > 0, forUpdateTS != 0)
		require.Equal(t, 2*len(locked), actions)
	}
}

func TestOptimisticLockOfAWrittenKeySendsNothing(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, errors.Join(putPairs(tx, "k=1"), lock(ctx, tx, "k")))
		require.Empty(t, c.seen)
		require.NoError(t, errorOf(tx.Commit(ctx)))
	})
	require.Equal(t, "k=1", c.get("k"))
}

func TestCommittedDeletesRemoveTheirKeys(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	keys, pairs := letters()
	c.put(pairs...)
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		for _, k := range keys[1:] {
			require.NoError(t, tx.Delete(b(k)))
		}
		require.NoError(t, errorOf(tx.Commit(ctx)))
	})
	require.Equal(t, pairs[0], c.get(keys...))
}

func TestCommitSucceedsWithoutAnEntryThatWasTooLarge(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db, _ := c.client("limited", app.WithLimits(app.Limits{Key: 4, Entry: 8, Txn: 100}))
	tx := c.begin(db, "a=1")
	err := putPairs(tx, "b=123456789")
	require.ErrorIs(t, err, app.ErrTooLarge)
	require.False(t, app.Retryable(err))
	require.NoError(t, errorOf(c.commit(tx)))
	require.Equal(t, "a=1", c.get("a", "b"))
}

// The prewrite of "a" finds the lock lost, and the assertion on "z" is false only because of that.
func TestLostLockOutranksAnAssertionInAnyOrderOfReplies(t *testing.T) {
	t.Parallel()
	for _, late := range []string{"a", "z"} {
		runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
			tx := beginLocking(w, db, "a")
			w.NoErr(errors.Join(putPairs(tx, "a=1", "z=1"), tx.AssertAbsent(b("a")), tx.AssertAbsent(b("z"))))
			loseLock(w, tx, "a")
			w.NoErr(update(ctx, db, "a=2", "z=2"))
			w.Do(func(s *sim.World) {
				s.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
					if string(x.Request.(*ports.PrewriteRequest).Mutations[0].Key) == late {
						x.Delay(200 * time.Millisecond)
					}
				})
			})
			_, err := tx.Commit(ctx)
			require.NotErrorIs(w, err, app.ErrAssertion)
			require.True(w, app.Retryable(err), "%v", err)
		})
	}
}

// The primary is a key that does not exist. It stays locked although a later call with OnlyIfExists names it.
func TestOnlyIfExistsKeepsEarlierLocksAndTheirPrimary(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.put("a=1", "z=2")
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, lock(ctx, tx, "p"))
		locked, err := tx.Lock(ctx, keyList("z", "p", "b", "a"), app.OnlyIfExists())
		require.NoError(t, err)
		require.Equal(t, "a=1 z=2", formatPairs(locked.Pairs))
		require.Equal(t, "a>p p>p z>p", c.primariesByKey())
		require.NoError(t, errorOf(tx.Commit(ctx)))
	}, app.Pessimistic())
	c.awaitUnlocked(time.Second)
}
