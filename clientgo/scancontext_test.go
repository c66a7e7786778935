package clientgo_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"

	"github.com/tikv/client-go/v2/txnkv"
)

func TestIteratorEndsWithItsScanContext(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		w.NoErr(write(w, c, "a", "b", "c", "d").Commit(w.Context()))
		txn := write(w, c)
		ctx, cancel := context.WithCancel(w.Context())
		txn.GetSnapshot().SetScanBatchSize(2)
		txn.GetSnapshot().SetScanContext(ctx)
		it := must(txn.Iter(nil, nil))
		w.NoErr(it.Next())
		cancel()
		require.ErrorIs(w, it.Next(), context.Canceled)
		require.ErrorIs(w, errOf(txn.Iter(nil, nil)), context.Canceled)

		var none context.Context
		txn.GetSnapshot().SetScanContext(none)
		require.Len(w, pairs(w, must(txn.Iter(nil, nil))), 4)
	})
}
