package clientgo_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
)

// lock begins a pessimistic transaction that locks a free key.
func lock(w *simtest.World, c *txnkv.Client, key string) *txnkv.KVTxn {
	txn := write(w, c)
	txn.SetPessimistic(true)
	w.NoErr(txn.LockKeysWithWaitTime(w.Context(), kv.LockNoWait, []byte(key)))
	return txn
}

// Programs of earlier releases compare these errors with ==.
func TestHeldLockErrorsAreNotWrapped(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		lock(w, c, "a")
		txn := lock(w, c, "b")
		for wait, want := range map[int64]error{
			100: tikverr.ErrLockWaitTimeout, kv.LockNoWait: tikverr.ErrLockAcquireFailAndNoWaitSet,
		} {
			require.Same(w, want, txn.LockKeysWithWaitTime(w.Context(), wait, []byte("a")))
		}
	})
}

func TestForUpdateTSBeforeTheStart(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		w.NoErr(write(w, c, "a").Commit(w.Context()))
		early := kv.NewLockCtx(must(c.GetTimestamp(w.Context())), 100, time.Now())
		w.NoErr(write(w, c, "changed").Commit(w.Context()))
		txn := write(w, c)
		txn.SetPessimistic(true)
		w.NoErr(txn.LockKeys(w.Context(), early, []byte("a"), []byte("absent")))
		require.True(w, tikverr.IsErrWriteConflict(txn.LockKeys(w.Context(), early, []byte("changed"))))
		err := lock(w, c, "b").LockKeysWithWaitTime(w.Context(), kv.LockNoWait, []byte("a"))
		require.ErrorIs(w, err, tikverr.ErrLockAcquireFailAndNoWaitSet)
	})
}

func TestOptimisticLockIsCheckedBesidePessimisticOnes(t *testing.T) {
	for _, first := range []bool{false, true} {
		for changed, conflict := range map[string]bool{"optimistic": true, "other": false} {
			run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
				txn := write(w, c, "written")
				for _, pessimistic := range []bool{first, !first} {
					txn.SetPessimistic(pessimistic)
					key := map[bool]string{false: "optimistic", true: "pessimistic"}[pessimistic]
					w.NoErr(txn.LockKeysWithWaitTime(w.Context(), 100, []byte(key)))
				}
				w.NoErr(write(w, c, changed).Commit(w.Context()))
				if err := txn.Commit(w.Context()); conflict {
					require.True(w, tikverr.IsErrWriteConflict(err), err)
				} else {
					w.NoErr(err)
				}
				lock(w, c, "pessimistic")
			})
		}
	}
}

// The key has changed before the last lock call, so only its holder stands in the way of the blind write.
func TestBlindWriteWaitsForALockAndReportsItsFailure(t *testing.T) {
	for _, released := range []bool{true, false} {
		run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
			txn := write(w, c, "a")
			txn.SetPessimistic(true)
			w.NoErr(write(w, c, "a").Commit(w.Context()))
			w.NoErr(txn.LockKeysWithWaitTime(w.Context(), kv.LockNoWait, []byte("b")))
			holder := lock(w, c, "a")
			result := inFlight(w, func() error { return txn.Commit(w.Context()) })
			if released {
				w.NoErr(holder.Rollback())
				w.NoErr(<-result)
			} else {
				require.ErrorIs(w, <-result, tikverr.ErrResolveLockTimeout)
				lock(w, c, "b")
			}
		})
	}
}
