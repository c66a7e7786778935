package clientgo_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
)

// lockSwitch sets a field of a lock call.
type lockSwitch func(*kv.LockCtx)

func inShareMode(call *kv.LockCtx)  { call.InShareMode = true }
func allowPrimary(call *kv.LockCtx) { call.AllowSharedLockPrimary = true }
func allowUpgrade(call *kv.LockCtx) { call.AllowSharedLockUpgrade = true }

// lockWith locks a key at the current timestamp, without waiting.
func lockWith(w *simtest.World, c *txnkv.Client, txn *txnkv.KVTxn, key string, switches ...lockSwitch) error {
	call := kv.NewLockCtx(must(c.GetTimestamp(w.Context())), kv.LockNoWait, time.Now())
	for _, set := range switches {
		set(call)
	}
	return txn.LockKeys(w.Context(), call, []byte(key))
}

func beginPessimistic(w *simtest.World, c *txnkv.Client, written ...string) *txnkv.KVTxn {
	txn := write(w, c, written...)
	txn.SetPessimistic(true)
	return txn
}

// Without its switches, client-go rejects what tikvx allows.
func TestSharedLocksFollowTheSwitchesOfClientGo(t *testing.T) {
	for _, release := range []bool{false, true} {
		run(t, sim.Config{TiKV85: release}, func(w *simtest.World, c *txnkv.Client) {
			txn := beginPessimistic(w, c, "written")
			require.ErrorContains(w, lockWith(w, c, txn, "k", inShareMode), "requires primary key to be selected")
			w.NoErr(lockWith(w, c, txn, "primary"))
			require.ErrorContains(w, lockWith(w, c, txn, "written", inShareMode), "requires an exclusive lock")
			w.NoErr(lockWith(w, c, txn, "k", inShareMode))
			w.NoErr(lockWith(w, c, txn, "primary", inShareMode))
			require.ErrorContains(w, lockWith(w, c, txn, "k"), "upgrading a shared lock to an exclusive lock is not supported")

			other := lock(w, c, "other")
			require.ErrorIs(w, lockWith(w, c, other, "primary", inShareMode), tikverr.ErrLockAcquireFailAndNoWaitSet)
			w.NoErr(lockWith(w, c, other, "k", inShareMode))
			w.NoErr(txn.Commit(w.Context()))

			require.Equal(w, release, errors.Is(other.Set([]byte("k"), []byte("v")), tikvx.ErrUnsupported))
			require.Error(w, other.Commit(w.Context()))
			require.True(w, tikverr.IsErrNotFound(errOf(get(w.Context(), write(w, c), "k"))))
			lock(w, c, "other")
		})
	}
}

// AllowSharedLockUpgrade applies to one call. AllowSharedLockPrimary lasts from its first success.
func TestSwitchesAllowSharedPrimariesAndUpgrades(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		lock(w, c, "held")
		txn := lock(w, c, "primary")
		w.NoErr(lockWith(w, c, txn, "a", inShareMode))
		w.NoErr(lockWith(w, c, txn, "b", inShareMode))
		w.NoErr(lockWith(w, c, txn, "a", allowUpgrade))
		require.ErrorIs(w, lockWith(w, c, txn, "held", inShareMode, allowPrimary), tikverr.ErrLockAcquireFailAndNoWaitSet)
		require.ErrorContains(w, lockWith(w, c, txn, "b"), "is not supported")
		w.NoErr(lockWith(w, c, txn, "b", inShareMode, allowPrimary))
		w.NoErr(lockWith(w, c, txn, "b"))
		w.NoErr(txn.Set([]byte("b"), []byte("1")))
		w.NoErr(txn.Commit(w.Context()))

		txn = beginPessimistic(w, c)
		w.NoErr(lockWith(w, c, txn, "b", inShareMode, allowPrimary))
		call := kv.NewLockCtx(must(c.GetTimestamp(w.Context())), kv.LockNoWait, time.Now())
		call.InitReturnValues(1)
		w.NoErr(txn.LockKeys(w.Context(), call, []byte("b")))
		require.Equal(w, kv.ReturnedValue{Value: []byte("1"), Exists: true}, call.Values["b"])
		w.NoErr(txn.Delete([]byte("b")))
		w.NoErr(txn.Commit(w.Context()))
	})
}

func TestSwitchesAreUnsupportedOnTiKV85(t *testing.T) {
	run(t, sim.Config{TiKV85: true}, func(w *simtest.World, c *txnkv.Client) {
		txn := beginPessimistic(w, c)
		require.ErrorIs(w, lockWith(w, c, txn, "k", inShareMode, allowPrimary), tikvx.ErrUnsupported)
		w.NoErr(lockWith(w, c, txn, "primary"))
		w.NoErr(lockWith(w, c, txn, "k", inShareMode))
		require.ErrorIs(w, lockWith(w, c, txn, "k", allowUpgrade), tikvx.ErrUnsupported)
		w.NoErr(txn.Commit(w.Context()))
	})
}

// The second upgrader and a transaction that has lost its lock keep their first error, but can still write and read.
func TestFailedUpgradeEndsTheTransaction(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		var txns [3]*txnkv.KVTxn
		for i := range txns {
			txns[i] = beginPessimistic(w, c)
			w.NoErr(lockWith(w, c, txns[i], "k", inShareMode, allowPrimary))
		}
		first, second, loser := txns[0], txns[1], txns[2]
		w.Do(func(s *sim.World) {
			s.Engine().PessimisticRollback(&ports.PessimisticRollbackRequest{
				Keys: [][]byte{[]byte("k")}, StartTS: ports.Timestamp(loser.StartTS()), ForUpdateTS: ports.MaxTimestamp,
			}, mvcc.Extent{}, &ports.PessimisticRollbackReply{})
		})
		upgrade := func(txn *txnkv.KVTxn) error { return txn.LockKeysWithWaitTime(w.Context(), 60_000, []byte("k")) }
		var lost *tikverr.ErrSharedLockLost
		require.ErrorAs(w, upgrade(loser), &lost)
		require.Equal(w, loser.StartTS(), lost.StartTs)
		waiting := inFlight(w, func() error { return upgrade(first) })
		var conflict *tikverr.ErrLockUpgradeConflict
		require.ErrorAs(w, upgrade(second), &conflict)
		require.Equal(w, tikverr.ErrLockUpgradeConflict{Key: []byte("k"), StartTs: second.StartTS()}, *conflict)

		for i, want := range []error{conflict, lost} {
			txn := txns[i+1]
			w.NoErr(txn.Set([]byte("a"), []byte("1")))
			require.Len(w, pairs(w, must(txn.Iter(nil, nil))), 1)
			require.Same(w, want, lockWith(w, c, txn, "later"))
			require.Same(w, want, txn.Commit(w.Context()))
		}
		w.NoErr(<-waiting)
		w.NoErr(first.Commit(w.Context()))
	})
}

// As in client-go, an optimistic transaction ignores InShareMode, and checks the key at the commit.
func TestOptimisticSharedLockIsAnOrdinaryLock(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		txn := write(w, c, "written")
		w.NoErr(lockWith(w, c, txn, "k", inShareMode))
		w.NoErr(write(w, c, "k").Commit(w.Context()))
		require.True(w, tikverr.IsErrWriteConflict(txn.Commit(w.Context())))
	})
}
