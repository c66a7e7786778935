package guide

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestETagChangesWithEachWrite(t *testing.T) {
	result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
		ctx, key, value := w.Context(), []byte("page"), []byte("same")
		first, err := putOnce(ctx, db, key, value)
		w.NoErr(err)
		second, err := PutIfMatch(ctx, db, key, value, first)
		w.NoErr(err)
		_, err = PutIfMatch(ctx, db, key, value, first)
		require.ErrorIs(w, err, errStaleETag)
		_, err = PutIfMatch(ctx, db, key, value, second)
		w.NoErr(err)
	})
	require.Empty(t, result.Failures)
}
