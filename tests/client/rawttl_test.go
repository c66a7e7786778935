package client_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestRawTTLCountsWholeSeconds(t *testing.T) {
	run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
		time.Sleep(800 * time.Millisecond)
		w.NoErr(db.Raw().Put(w.Context(), b("lease"), b("v"), tikvx.TTL(2*time.Second)))
		time.Sleep(time.Second)
		_, err := db.Raw().Get(w.Context(), b("lease"))
		w.NoErr(err)
		time.Sleep(400 * time.Millisecond)
		_, err = db.Raw().Get(w.Context(), b("lease"))
		require.ErrorIs(w, err, tikvx.ErrNotFound)
	})
}
