package clientgo_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
)

func TestLabelsReachTheStoresAndFailNothing(t *testing.T) {
	for _, defaults := range []tikvx.TxnOption{nil, tikvx.Pessimistic()} {
		for _, pessimistic := range []bool{false, true} {
			run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
				var group string
				w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) { group = x.Header.ResourceGroup })
				txn := write(w, c, "a")
				txn.SetPessimistic(pessimistic)
				txn.SetResourceGroupName("absent")
				txn.SetPriority(txnkv.PriorityLow)
				require.Equal(w, tikverr.ErrNotExist, errOf(get(w.Context(), txn, "b")))
				w.NoErr(txn.LockKeysWithWaitTime(w.Context(), kv.LockNoWait, []byte("b")))
				w.NoErr(txn.Commit(w.Context()))
				require.Equal(w, defaults == nil, group == "absent")
			}, tikvx.WithTxnDefaults(defaults))
		}
	}
}

func TestStaleReadOfTheNewestVersion(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		w.NoErr(write(w, c, "a").Commit(w.Context()))
		newest := c.GetSnapshot(math.MaxUint64)
		newest.SetIsStalenessReadOnly(true)
		require.Equal(w, "a", must(get(w.Context(), newest, "a")))
	})
}

func TestErrorsNameNoOptionOfTikvx(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		future := kv.NewLockCtx(math.MaxUint64, 0, time.Now())
		for name, err := range map[string]error{
			"(start timestamp)": must(c.Begin(tikv.WithStartTS(0))).Delete([]byte("a")),
			"(ForUpdateTS)":     lock(w, c, "a").LockKeys(w.Context(), future, []byte("b")),
			"(safe point)":      errOf(c.GC(w.Context(), math.MaxUint64)),
			"(column family)":   rawkv.Wrap(txnkv.Unwrap(c)).Delete(w.Context(), []byte("a"), rawkv.SetColumnFamily("write")),
		} {
			require.ErrorContains(w, err, name)
			require.ErrorIs(w, err, tikvx.ErrMisuse)
		}
	}, tikvx.WithKeyspace("DEFAULT"))
}

func TestIteratorSeesWritesOfItsCurrentKey(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		txn := write(w, c, "a")
		it := must(txn.Iter(nil, nil))
		w.NoErr(txn.Set([]byte("a"), []byte("second")))
		require.Equal(w, "second", string(it.Value()))
		w.NoErr(txn.Delete([]byte("a")))
		require.Empty(w, it.Value())
	})
}

func TestRawClientThatWasNeverOpened(t *testing.T) {
	c := new(rawkv.Client).SetAtomicForCAS(true).SetColumnFamily("write")
	require.Zero(t, c.ClusterID())
	require.NoError(t, c.Close())
}
