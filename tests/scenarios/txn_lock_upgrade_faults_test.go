package scenarios_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// beginShared begins a transaction whose first locks are shared, one call for each key.
func (c *cluster) beginShared(db *app.Client, keys ...string) *app.Txn {
	c.t.Helper()
	tx := c.beginAndLock(db)
	for _, key := range keys {
		require.NoError(c.t, c.lockIn(tx, []string{key}, app.Shared()))
	}
	return tx
}

// dropLock removes a transaction's pessimistic lock from the store.
func (c *cluster) dropLock(tx *app.Txn, key string) {
	c.w.Engine().PessimisticRollback(&ports.PessimisticRollbackRequest{
		Keys: keyList(key), StartTS: tx.StartTS(), ForUpdateTS: ports.MaxTimestamp,
	}, mvcc.Extent{}, &ports.PessimisticRollbackReply{})
}

// A lost shared lock is never taken again, although the key's value is unchanged.
func TestLostSharedLockFailsBothTheUpgradeAndTheCommit(t *testing.T) {
	t.Parallel()
	for _, upgrade := range []bool{false, true} {
		for _, rival := range []bool{false, true} {
			c := newCluster(t)
			tx := c.beginShared(c.db, "primary", "k")
			c.dropLock(tx, "k")
			if rival {
				require.NoError(t, errorOf(c.commit(c.beginAndLock(c.db, "k"))))
			}
			if upgrade {
				require.ErrorIs(t, c.lockIn(tx, []string{"k"}), app.ErrTxnAborted)
			} else {
				require.NoError(t, putPairs(tx, "written=1"))
			}
			require.ErrorIs(t, errorOf(c.commit(tx)), app.ErrTxnAborted, "upgrade: %t, rival: %t", upgrade, rival)
			c.awaitUnlocked(time.Second)
			require.Empty(t, c.get("written"))
		}
	}
}

// The lock is lost while its upgrade waits, and so is the response that says so. With any later holder, the
// transaction does not commit.
func TestUpgradeWithoutAResponseDoesNotHideALostLock(t *testing.T) {
	t.Parallel()
	for _, state := range []string{"shared", "free", "exclusive"} {
		for _, again := range []bool{false, true} {
			c := newCluster(t)
			tx := c.beginShared(c.db, "primary", "k")
			holder, _ := c.share("holder", "k")
			remove := c.w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
				x.OnReply(func(ports.Reply) { x.Drop() })
			})
			c.w.After(c.w.Now().Add(100*time.Millisecond), func() { c.dropLock(tx, "k") })
			require.Error(t, c.lockWithin(tx, "k", 2*time.Second))
			remove()
			if state != "shared" {
				c.must(holder.Rollback)
			}
			if state == "exclusive" {
				c.beginAndLock(c.db, "k")
			}
			if again {
				require.Error(t, c.lockIn(tx, []string{"k"}, app.NoWait()), state)
			}
			_, err := c.commit(tx)
			require.Error(t, err, state)
			require.Equal(t, app.Aborted, app.OutcomeOf(err), state)
		}
	}
}

// lockWithin locks a key with a context that has a timeout.
func (c *cluster) lockWithin(tx *app.Txn, key string, timeout time.Duration) (err error) {
	c.do(func(context.Context) {
		ctx, cancel := embed.Context(c.w, timeout)
		defer cancel()
		err = lock(ctx, tx, key)
	})
	return err
}

// The store applies the first request for the shared lock, and the first for its upgrade, but reports a region error.
// The client has a keyspace, and its caller reuses the key's memory.
func TestSharedPrimaryAndItsUpgradeCanBeRepeated(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, sim.Config{API: sim.APIV2, Keyspaces: testKeyspaces()})
	db, _ := c.client("shop", app.WithKeyspace("app"))
	c.must(func(ctx context.Context) error { return update(ctx, db, "k=1") })
	c.awaitUnlocked(time.Second)
	const stored = "x\x00\x00\x07k"
	var upgradeTS []ports.Timestamp
	disturbed := map[bool]bool{}
	c.w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
		req := x.Request.(*ports.PessimisticLockRequest)
		require.Equal(t, []string{stored, stored}, []string{string(req.Primary), string(req.Mutations[0].Key)})
		if req.Upgrade {
			upgradeTS = append(upgradeTS, req.ForUpdateTS)
		}
		if !disturbed[req.Upgrade] {
			disturbed[req.Upgrade] = true
			x.OnReply(func(ports.Reply) { x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultStaleCommand}) })
		}
	})
	tx := c.beginAndLock(db)
	c.must(func(ctx context.Context) error {
		key := b("k")
		value, err := tx.GetForUpdate(ctx, key, app.Shared())
		require.Equal(t, "1", string(value))
		key[0] = '?'
		return err
	})
	require.Len(t, c.w.Lock(b(stored)).Shared(), 1)
	require.NoError(t, c.lockIn(tx, []string{"k"}))
	require.Equal(t, []ports.Timestamp{upgradeTS[0], upgradeTS[0]}, upgradeTS)
	require.Empty(t, c.w.Lock(b(stored)).Shared())
	require.NoError(t, errorOf(c.commit(tx)))
	c.awaitUnlocked(time.Second)
}

func TestSharedPrimaryCommitsInTwoPhasesAlsoAfterItsUpgrade(t *testing.T) {
	t.Parallel()
	for upgrade, want := range map[bool]ports.LockKind{false: ports.KindSharedLock, true: ports.KindLock} {
		c := newCluster(t)
		db, _ := c.client("fast", app.FastCommits())
		tx := c.beginShared(db, "k")
		if upgrade {
			require.NoError(t, c.lockIn(tx, []string{"k"}))
		}
		var kinds []ports.LockKind
		c.w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
			kinds = append(kinds, x.Request.(*ports.PrewriteRequest).Mutations[0].Kind)
		})
		commit, err := c.commit(tx)
		require.NoError(t, err)
		require.Equal(t, []ports.LockKind{want}, kinds)
		require.Equal(t, app.TwoPhase, commit.Mode, "upgrade: %t", upgrade)
	}
}

// The other holder waits for the upgrader's primary. The upgrader's later calls fail too, and its locks are released.
func TestDeadlockOfAnUpgradeEndsTheTransaction(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	tx, _ := c.share("upgrader", "k")
	holder, _ := c.share("holder", "k")
	waiting := c.start(func(ctx context.Context) { require.NoError(t, lock(ctx, holder, "upgrader")) })
	c.idle(10 * time.Millisecond)
	var e *app.Error
	require.ErrorAs(t, c.lockIn(tx, []string{"k"}), &e)
	require.ErrorIs(t, e, app.ErrDeadlock)
	require.False(t, e.CallOnly)
	require.ErrorIs(t, c.lockIn(tx, []string{"later"}), app.ErrDeadlock)
	require.ErrorIs(t, errorOf(c.commit(tx)), app.ErrDeadlock)
	c.await(waiting)
	c.must(holder.Rollback)
	c.awaitUnlocked(time.Second)
}

// Only a deadlock and a lost lock end the transaction. No error shows the key in its text.
func TestErrorsOfAnUpgrade(t *testing.T) {
	t.Parallel()
	for name, k := range map[string]struct {
		kind ports.KeyErrorKind
		want error
		ends bool
	}{
		"second upgrader": {ports.KeySecondUpgrader, app.ErrDeadlock, true},
		"lost lock":       {ports.KeySharedLockLost, app.ErrTxnAborted, true},
		"abort":           {ports.KeyAbort, app.ErrRejected, false},
		"unknown error":   {ports.KeyErrorOther, app.ErrRejected, false},
		"malformed":       {ports.KeyErrorNone, app.ErrProtocol, false},
	} {
		c := newCluster(t)
		tx, _ := c.share("holder", "secret")
		c.w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
			switch {
			case !x.Request.(*ports.PessimisticLockRequest).Upgrade:
			case k.kind == ports.KeyErrorNone:
				x.AnswerMalformed()
			default:
				x.Answer(&ports.PessimisticLockReply{Errors: []ports.KeyError{{
					Kind: k.kind, Key: b("secret"), StartTS: tx.StartTS(),
				}}})
			}
		})
		var e *app.Error
		require.ErrorAs(t, c.lockIn(tx, []string{"secret"}), &e, name)
		require.ErrorIs(t, e, k.want, name)
		require.NotContains(t, fmt.Sprintf("%v %+v", e, e), "secret", name)
		require.Equal(t, k.ends, app.Retryable(e), name)
		if k.ends {
			require.Equal(t, "secret", string(e.Key), name)
			require.Equal(t, tx.StartTS(), e.StartTS, name)
		}
		c.idle(time.Second)
		require.True(t, c.holds(tx, "secret"), name)
		require.Equal(t, k.ends, c.lockIn(tx, []string{"later"}) != nil, name)
		require.Equal(t, k.ends, errorOf(c.commit(tx)) != nil, name)
		c.awaitUnlocked(time.Second)
	}
}
