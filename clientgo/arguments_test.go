//lint:file-ignore SA1019 the module keeps KVStore.GC for the programs that call it

package clientgo_test

import (
	"cmp"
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
	"github.com/tikv/client-go/v2/util"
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

// sources records the request source of the last request of each command.
func sources(w *simtest.World, verbs ...ports.Verb) map[ports.Verb]string {
	last := map[ports.Verb]string{}
	for _, verb := range verbs {
		w.Intercept(verb, func(x *sim.Exchange) { last[verb] = x.Header.RequestSource })
	}
	return last
}

func TestRequestSourceHasTheLabelsOfClientGo(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		sent := sources(w, ports.VerbBatchGet)
		snapshot := must(c.Begin()).GetSnapshot()
		for _, tc := range []struct {
			internal             bool
			name, explicit, want string
		}{
			{false, "sync", "", "external_sync"},
			{true, util.InternalTxnGC, "", "internal_gc"},
			{true, "sync", util.ExplicitTypeBackground, "internal_sync_background"},
			{false, "stats", "stats", "external_stats"},
			{false, "", "br", "external_unknown_br"},
			{true, "", "", ""},
		} {
			snapshot.SetRequestSourceInternal(tc.internal)
			snapshot.SetRequestSourceType(tc.name)
			snapshot.SetExplicitRequestSourceType(tc.explicit)
			require.Empty(w, must(snapshot.BatchGet(w.Context(), [][]byte{[]byte("a" + tc.want), []byte("b" + tc.want)})))
			require.Equal(w, tc.want, sent[ports.VerbBatchGet])
			require.Equal(w, cmp.Or(tc.want, "unknown"), snapshot.GetRequestSource())
		}
	})
}

func TestRequestSourceLabelsAllRequestsOfATransaction(t *testing.T) {
	verbs := []ports.Verb{
		ports.VerbBatchGet, ports.VerbScan, ports.VerbPessimisticLock, ports.VerbPrewrite, ports.VerbCommit,
	}
	for _, defaults := range []tikvx.TxnOption{nil, tikvx.Pessimistic(), tikvx.RequestSource("default")} {
		run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
			sent, keys := sources(w, verbs...), [][]byte{[]byte("b"), []byte("c")}
			txn := must(c.Begin())
			txn.SetPessimistic(true)
			txn.SetRequestSourceType("sync")
			txn.GetSnapshot().SetExplicitRequestSourceType("import")
			require.Empty(w, must(txn.BatchGet(w.Context(), keys)))
			must(txn.Iter(nil, nil)).Close()
			w.NoErr(txn.LockKeysWithWaitTime(w.Context(), kv.LockNoWait, keys...))
			w.NoErr(txn.Set(keys[0], keys[0]))
			w.NoErr(txn.Commit(w.Context()))
			for _, verb := range verbs {
				require.Equal(w, "external_sync_import", sent[verb], verb)
			}
		}, tikvx.WithTxnDefaults(defaults))
	}
}

func TestRequestSourceAfterTheFirstWriteLabelsTheCommit(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		sent := sources(w, ports.VerbScan, ports.VerbPrewrite)
		txn := write(w, c, "a")
		txn.SetRequestSourceType("late")
		must(txn.Iter(nil, nil)).Close()
		w.NoErr(txn.Commit(w.Context()))
		require.Equal(w, map[ports.Verb]string{ports.VerbScan: "external_late", ports.VerbPrewrite: "external_late"}, sent)
	}, tikvx.WithTxnDefaults(tikvx.RequestSource("default")))
}

func TestRequestSourceOfASnapshotCanBeReplaced(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		sent, newest := sources(w, ports.VerbGet, ports.VerbScan), c.GetSnapshot(math.MaxUint64)
		newest.RequestSource = &util.RequestSource{RequestSourceType: "report"}
		must(newest.Iter(nil, nil)).Close()
		require.Equal(w, tikverr.ErrNotExist, errOf(get(w.Context(), newest, "a")))
		require.Equal(w, map[ports.Verb]string{ports.VerbGet: "external_report", ports.VerbScan: "external_report"}, sent)
		newest.RequestSource = nil
		must(newest.Iter(nil, nil)).Close()
		require.Empty(w, sent[ports.VerbScan])
	})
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
