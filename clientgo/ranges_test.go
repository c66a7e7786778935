package clientgo_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"

	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

func TestRawDeleteRangeWithEmptyBounds(t *testing.T) {
	runRaw(t, sim.Config{}, func(w *simtest.World, c *rawkv.Client) {
		keys := [][]byte{[]byte("a"), []byte("b"), []byte("c")}
		w.NoErr(c.BatchPut(w.Context(), keys, keys))
		w.NoErr(c.DeleteRange(w.Context(), keys[2], nil))
		w.NoErr(c.DeleteRange(w.Context(), nil, keys[1]))
		require.Equal(w, [][]byte{nil, keys[1], nil}, must(c.BatchGet(w.Context(), keys)))
		w.NoErr(c.DeleteRange(w.Context(), []byte(""), nil))
		require.Equal(w, valueEntry, must(c.Get(w.Context(), keys[1])) == nil)
	})
}

func TestScansUseThePageSizeOfTheProgram(t *testing.T) {
	const n = 2500
	var keys []string
	var rawKeys [][]byte
	for i := range n {
		keys, rawKeys = append(keys, fmt.Sprintf("k%04d", i)), append(rawKeys, fmt.Appendf(nil, "k%04d", i))
	}
	count := func(w *simtest.World, verb ports.Verb) *int {
		requests := new(int)
		w.Intercept(verb, func(*sim.Exchange) { *requests++ })
		return requests
	}
	runRaw(t, sim.Config{}, func(w *simtest.World, c *rawkv.Client) {
		w.NoErr(c.BatchPut(w.Context(), rawKeys, rawKeys))
		requests := count(w, ports.VerbRawScan)
		found, _, err := c.Scan(w.Context(), []byte("k"), []byte("l"), n)
		w.NoErr(err)
		require.Equal(w, rawKeys, found)
		require.Equal(w, 1, *requests)
	})
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		w.NoErr(write(w, c, keys...).Commit(w.Context()))
		txn := write(w, c)
		require.Len(w, pairs(w, must(txn.Iter(nil, nil))), n) // this scan meets the remaining locks
		requests := count(w, ports.VerbScan)
		txn.GetSnapshot().SetScanBatchSize(math.MaxInt)
		require.Len(w, pairs(w, must(txn.Iter(nil, nil))), n)
		require.Equal(w, 1, *requests)
	})
}

func TestDeleteRangeRejectsWhatClientGoNeverCompletes(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		ctx, left := w.Context(), func() []string { return pairs(w, must(write(w, c).Iter(nil, nil))) }
		w.NoErr(write(w, c, "a", "b", "c").Commit(ctx))
		require.ErrorContains(w, errOf(c.DeleteRange(ctx, nil, []byte{}, 1)), "both bounds")
		require.ErrorContains(w, c.UnsafeDestroyRange(ctx, []byte{}, nil), "both bounds")
		require.ErrorContains(w, errOf(c.DeleteRange(ctx, []byte("a"), []byte("z"), 0)), "concurrency")
		require.Len(w, left(), 3)
		w.NoErr(errOf(c.DeleteRange(ctx, []byte("c"), nil, 1)))
		w.NoErr(c.UnsafeDestroyRange(ctx, nil, []byte("b")))
		require.Equal(w, []string{"b=b"}, left())
	})
}

func TestRangeDeletionsScanNoLocksOutsideTheRange(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		outside := false
		w.Intercept(ports.VerbScanLock, func(x *sim.Exchange) {
			outside = outside || x.Request.(*ports.ScanLockRequest).Range.Contains([]byte("z"))
		})
		w.NoErr(errOf(c.DeleteRange(w.Context(), []byte("a"), []byte("b"), 1)))
		w.NoErr(c.UnsafeDestroyRange(w.Context(), []byte("a"), []byte("b")))
		require.False(w, outside)
	})
}

func TestTwoEmptyBoundsAreTheWholeKeyspace(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		w.NoErr(write(w, c, "a").Commit(w.Context()))
		w.NoErr(errOf(c.DeleteRange(w.Context(), nil, nil, 1)))
		require.Empty(w, pairs(w, must(write(w, c).Iter(nil, nil))))
	}, tikvx.WithKeyspace("DEFAULT"))
}

func TestChecksumCountsTheKeyspacePrefix(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, txns *txnkv.Client) {
		c := rawkv.Wrap(txnkv.Unwrap(txns))
		w.NoErr(c.Put(w.Context(), []byte("ab"), []byte("cde")))
		require.EqualValues(w, 4+2+3, must(c.Checksum(w.Context(), []byte("a"), []byte("b"))).TotalBytes)
	}, tikvx.WithKeyspace("DEFAULT"))
}
