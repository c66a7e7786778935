//lint:file-ignore SA1019 the module keeps KVStore.GC for the programs that call it

package clientgo_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
)

// run runs a test on a simulated cluster without faults, in virtual time.
func run(t *testing.T, cfg sim.Config, test func(w *simtest.World, c *txnkv.Client), opts ...tikvx.ClientOption) {
	t.Helper()
	require.Empty(t, simtest.Try(t, cfg, 1, func(w *simtest.World, _ *tikvx.Client) {
		test(w, txnkv.Wrap(w.Client("program", opts...)))
	}).Failures)
}

// runRaw is like run, with a raw client.
func runRaw(t *testing.T, cfg sim.Config, test func(w *simtest.World, c *rawkv.Client)) {
	t.Helper()
	cfg.RawKeys = true
	run(t, cfg, func(w *simtest.World, c *txnkv.Client) { test(w, rawkv.Wrap(txnkv.Unwrap(c))) })
}

func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func errOf[T any](_ T, err error) error { return err }

// write begins a transaction that sets each key to itself.
func write(t require.TestingT, c *txnkv.Client, keys ...string) *txnkv.KVTxn {
	txn, err := c.Begin()
	require.NoError(t, err)
	for _, key := range keys {
		require.NoError(t, txn.Set([]byte(key), []byte(key)))
	}
	return txn
}

func TestUnknownOutcomeMatchesNothingThatProgramsRetry(t *testing.T) {
	check := func(w *simtest.World, err error) {
		require.True(w, tikverr.IsErrorUndetermined(err), err)
		require.EqualError(w, err, "execution result undetermined")
		require.NotErrorIs(w, err, context.DeadlineExceeded)
		require.NotErrorIs(w, err, tikverr.ErrTiKVServerTimeout)
		require.Equal(w, tikvx.Unknown, tikvx.OutcomeOf(err))
		require.False(w, tikvx.Retryable(err))
	}
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		w.Script("lose-reply verb=Commit times=1000")
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		err := write(w, c, "a").Commit(ctx)
		check(w, err)
		id, ok := tikvx.TxnIDOf(err)
		require.True(w, ok)
		_, err = txnkv.Unwrap(c).ResolveOutcome(w.Context(), id)
		w.NoErr(err)
	})
	run(t, sim.Config{RawKeys: true}, func(w *simtest.World, c *txnkv.Client) {
		w.Script("lose-reply verb=RawPut times=1000")
		check(w, rawkv.Wrap(txnkv.Unwrap(c)).Put(w.Context(), []byte("a"), nil))
	})
}

func TestTimeoutsHaveTheErrorsOfClientGo(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		w.Script("busy times=100000")
		_, err := get(w.Context(), write(w, c), "a")
		require.ErrorIs(w, err, tikverr.ErrTiKVServerBusy)
		require.ErrorAs(w, err, new(*tikvx.Error))
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		_, err = get(ctx, write(w, c), "a")
		require.ErrorIs(w, err, context.DeadlineExceeded)
	})
}

func TestRolledBackTransactionHasTheTextThatProgramsRetry(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		txn := write(w, c, "a")
		txn.SetPessimistic(true)
		w.NoErr(txn.LockKeysWithWaitTime(w.Context(), kv.LockNoWait, []byte("a")))
		id := tikvx.TxnID{StartTS: tikvx.Timestamp(txn.StartTS()), Primary: []byte("a")}
		_, err := txnkv.Unwrap(c).AbortTxn(w.Context(), id)
		require.Equal(w, tikvx.Aborted, tikvx.OutcomeOf(err))
		require.Regexp(w, "TxnLockNotFound|write conflict", txn.Commit(w.Context()))
	})
}

func TestSettersBeforeTheCommitChooseItsMode(t *testing.T) {
	for want, set := range map[tikvx.CommitMode]func(*txnkv.KVTxn){
		tikvx.TwoPhase: func(txn *txnkv.KVTxn) { txn.SetEnable1PC(true); txn.SetEnable1PC(false) },
		tikvx.OnePhase: func(txn *txnkv.KVTxn) { txn.SetEnable1PC(true) },
	} {
		var commit tikvx.Commit
		run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
			txn := write(w, c, "a")
			set(txn)
			w.NoErr(txn.Commit(w.Context()))
			require.Equal(w, tikvx.Commit{TS: tikvx.Timestamp(txn.CommitTS()), Mode: want}, commit)
		}, app.FastCommits(), tikvx.WithTxnDefaults(tikvx.ReportCommit(&commit)))
	}
}

// The transaction's reads do not go through its tikvx.Txn, which still must not treat its writes as blind writes.
func TestNoUpdateIsLostWithPessimisticDefaults(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		late := write(w, c, "a")
		w.NoErr(write(w, c, "a").Commit(w.Context()))
		require.True(w, tikverr.IsErrWriteConflict(late.Commit(w.Context())))
	}, tikvx.WithTxnDefaults(tikvx.Pessimistic()))
}

// The reads do not go through the tikvx.Txn, so its commit could not validate them.
func TestWritesAreRejectedWithSerializableDefaults(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		txn := write(w, c)
		require.ErrorIs(w, txn.LockKeysWithWaitTime(w.Context(), kv.LockNoWait, []byte("a")), tikvx.ErrMisuse)
		require.ErrorIs(w, txn.Set([]byte("a"), []byte("1")), tikvx.ErrMisuse)
		require.ErrorIs(w, txn.Commit(w.Context()), tikvx.ErrMisuse)
		_, err := get(w.Context(), write(w, c), "a")
		require.True(w, tikverr.IsErrNotFound(err), err)
	}, tikvx.WithTxnDefaults(tikvx.Serializable()))
}

func TestOnlyATransactionWithoutReadsOverwritesAnUnlockedKey(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		for _, read := range []func(*txnkv.KVTxn){
			nil,
			func(txn *txnkv.KVTxn) { _, _ = get(w.Context(), txn, "a") },
			func(txn *txnkv.KVTxn) { _, _ = get(w.Context(), txn.GetSnapshot(), "a") },
			func(txn *txnkv.KVTxn) { _, _ = txn.BatchGet(w.Context(), [][]byte{[]byte("a")}) },
			func(txn *txnkv.KVTxn) { _, _ = txn.Iter(nil, nil) },
			func(txn *txnkv.KVTxn) { _, _ = txn.IterReverse(nil) },
		} {
			txn := write(w, c)
			txn.SetPessimistic(true)
			w.NoErr(write(w, c, "a").Commit(w.Context()))
			w.NoErr(txn.LockKeysWithWaitTime(w.Context(), kv.LockNoWait, []byte("b")))
			if read != nil {
				read(txn)
			}
			w.NoErr(txn.Delete([]byte("a")))
			if err := txn.Commit(w.Context()); read == nil {
				w.NoErr(err)
			} else {
				require.True(w, tikverr.IsErrWriteConflict(err), err)
			}
		}
	})
}

func TestReadInTheFutureFails(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		const hour = 3_600_000 << 18
		_, err := get(w.Context(), c.GetSnapshot(write(w, c).StartTS()+hour), "a")
		require.ErrorIs(w, err, tikvx.ErrMisuse)
	})
}

func TestSecondWriterAtOneTimestampIsRefused(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		second, err := c.Begin(tikv.WithStartTS(write(w, c, "a").StartTS()))
		w.NoErr(err)
		require.ErrorIs(w, second.Set([]byte("b"), []byte("b")), tikvx.ErrMisuse)
		require.False(w, second.IsReadOnly())
		require.ErrorIs(w, second.Commit(w.Context()), tikvx.ErrMisuse)
	})
}

func TestRefusedWriteFailsTheCommit(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		for _, key := range [][]byte{nil, make([]byte, 9000)} {
			txn := write(w, c, "a")
			txn.SetPessimistic(true)
			w.NoErr(txn.LockKeysWithWaitTime(w.Context(), kv.LockNoWait, []byte("a"), []byte("b")))
			refusal := txn.Delete(key)
			require.Error(w, refusal)
			require.Equal(w, 2, txn.Len())
			require.Equal(w, refusal, txn.Commit(w.Context()))
			_, err := get(w.Context(), write(w, c), "a")
			require.Equal(w, tikverr.ErrNotExist, err)
		}
	})
}

func TestLockWaitOutlastsTheDefaultTimeout(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		lock := func(wait int64) (*txnkv.KVTxn, error) {
			txn := write(w, c)
			txn.SetPessimistic(true)
			return txn, txn.LockKeysWithWaitTime(w.Context(), wait, []byte("a"))
		}
		holder, err := lock(kv.LockNoWait)
		w.NoErr(err)
		began := time.Now()
		_, err = lock(100_000)
		require.ErrorIs(w, err, tikverr.ErrLockWaitTimeout)
		require.InDelta(w, 100, time.Since(began).Seconds(), 2)
		time.AfterFunc(3*time.Minute, func() { w.NoErr(holder.Rollback()) })
		waiter, err := lock(kv.LockAlwaysWait)
		w.NoErr(errors.Join(err, waiter.Rollback()))
	})
}

func TestGCFailsOlderReadersInsteadOfHidingVersions(t *testing.T) {
	for _, pd85 := range []bool{false, true} {
		run(t, sim.Config{NoGCStates: pd85}, func(w *simtest.World, c *txnkv.Client) {
			var keys []string
			for i := range 6 {
				keys = append(keys, fmt.Sprint("key", i))
			}
			w.NoErr(write(w, c, keys...).Commit(w.Context()))
			old := write(w, c).GetSnapshot()
			old.SetScanBatchSize(2)
			it, err := old.Iter(nil, nil)
			w.NoErr(err)
			target := write(w, c).StartTS()
			for _, safePoint := range []uint64{target, 0} {
				reached, err := c.GC(w.Context(), safePoint, tikv.WithConcurrency(2))
				w.NoErr(err)
				require.Equal(w, target, reached)
			}
			w.NoErr(it.Next())
			require.IsType(w, &tikverr.ErrGCTooEarly{}, it.Next())
			require.False(w, it.Valid())
		})
	}
}

// Programs for client-go do not expect a conflict from a write, or from a read of their own writes.
func TestOnlyTheCommitReportsALostLock(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		txn := write(w, c, "b")
		txn.SetPessimistic(true)
		w.NoErr(txn.LockKeysWithWaitTime(w.Context(), kv.LockNoWait, []byte("a")))
		w.Do(func(world *sim.World) {
			world.Engine().PessimisticRollback(&ports.PessimisticRollbackRequest{
				Keys: [][]byte{[]byte("a")}, StartTS: ports.Timestamp(txn.StartTS()), ForUpdateTS: ports.MaxTimestamp,
			}, mvcc.Extent{}, &ports.PessimisticRollbackReply{})
		})
		w.NoErr(write(w, c, "a").Commit(w.Context()))
		time.Sleep(5 * time.Second) // in virtual time, for the heartbeat

		require.EqualValues(w, "b", must(get(w.Context(), txn, "b")))
		it := must(txn.Iter([]byte("b"), nil))
		require.EqualValues(w, "b", it.Key())
		w.NoErr(txn.Set([]byte("c"), []byte("c")))
		w.NoErr(txn.Delete([]byte("b")))
		require.EqualValues(w, "c", must(get(w.Context(), txn, "c")))
		require.True(w, tikverr.IsErrNotFound(errOf(get(w.Context(), txn, "b"))))
		require.True(w, tikverr.IsErrWriteConflict(txn.Commit(w.Context())))
		require.True(w, tikverr.IsErrNotFound(errOf(get(w.Context(), write(w, c), "c"))))
	})
}
