package scenarios_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// TiKV does not check the key of a put that takes the latch, but rejects it as the bound of a range deletion.
func TestRawPutsObeyTheStoresKeySize(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
		ctx, raw, long := w.Context(), db.Raw(), bytes.Repeat(b("k"), 8193)
		w.NoErr(raw.Put(ctx, long[:8192], b("v")))
		for _, err := range []error{
			raw.Put(ctx, long, b("v")),
			raw.BatchPut(ctx, []tikvx.KV{{Key: b("a")}, {Key: long}, {Key: b("z")}}),
			errorOf(raw.PutIfAbsent(ctx, long, b("v"))),
		} {
			require.ErrorIs(w, err, tikvx.ErrTooLarge)
			require.Equal(w, tikvx.NotApplied, tikvx.OutcomeOf(err))
		}
		require.ErrorIs(w, errorOf(raw.Get(ctx, long)), tikvx.ErrNotFound)

		probes := 0
		w.Intercept(ports.VerbRawDelete, func(x *sim.Exchange) { // like a store with a larger max-key-size
			probes++
			x.Answer(&ports.RawWriteReply{Of: ports.VerbRawDelete})
		})
		w.NoErr(raw.Put(ctx, long, b("1")))
		w.NoErr(raw.Put(ctx, long, b("2")))
		require.Equal(w, 1, probes)

		swap, err := w.Client("other").Raw().CompareAndSwap(ctx, long, b("2"), b("3"))
		w.NoErr(err)
		require.True(w, swap.Swapped)
		require.Equal(w, 1, probes, "a key that exists can be changed, whatever the limit")
	})
}
