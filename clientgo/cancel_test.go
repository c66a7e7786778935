package clientgo_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

func cancelled(w *simtest.World) context.Context {
	ctx, cancel := context.WithCancel(w.Context())
	cancel()
	return ctx
}

func TestRawWriteWithACancelledContextChangesNothing(t *testing.T) {
	runRaw(t, sim.Config{}, func(w *simtest.World, c *rawkv.Client) {
		key, other, ctx := []byte("a"), []byte("b"), cancelled(w)
		w.NoErr(c.SetAtomicForCAS(true).Put(w.Context(), key, key))
		_, _, swapErr := c.CompareAndSwap(ctx, key, key, other)
		for name, err := range map[string]error{
			"CompareAndSwap": swapErr,
			"Put":            c.Put(ctx, key, other),
			"BatchPut":       c.BatchPut(ctx, [][]byte{key}, [][]byte{other}),
			"Delete":         c.Delete(ctx, key),
			"BatchDelete":    c.BatchDelete(ctx, [][]byte{key}),
			"DeleteRange":    c.DeleteRange(ctx, key, other),
		} {
			require.ErrorIs(w, err, context.Canceled, name)
		}
		require.Equal(w, key, must(c.Get(w.Context(), key)))
	})
}

func TestTransactionalWriteWithACancelledContextChangesNothing(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		start, end, ctx := []byte("a"), []byte("b"), cancelled(w)
		w.NoErr(write(w, c, "a").Commit(w.Context()))
		for name, err := range map[string]error{
			"Commit":             write(w, c, "b").Commit(ctx),
			"DeleteRange":        errOf(c.DeleteRange(ctx, start, end, 1)),
			"UnsafeDestroyRange": c.UnsafeDestroyRange(ctx, start, end),
		} {
			require.ErrorIs(w, err, context.Canceled, name)
		}
		w.NoErr(errOf(get(w.Context(), write(w, c), "a")))
		require.Equal(w, tikverr.ErrNotExist, errOf(get(w.Context(), write(w, c), "b")))
	})
}
