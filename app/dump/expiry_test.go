package dump

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// A write adds a second to its TTL. A load must not add it again.
func TestRepeatedCopiesKeepTheTimeOfExpiry(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV1TTL, RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
		ctx, raw, key := w.Context(), db.Raw(), []byte("session")
		time.Sleep(300 * time.Millisecond) // keeps the requests away from the turn of a second
		began := time.Now()
		w.NoErr(raw.Put(ctx, key, key, app.TTL(time.Minute)))
		for round := range 5 {
			time.Sleep(time.Until(began.Add(time.Duration(round+1) * time.Second)))
			text := dumpOf(w, db, WriteOptions{Raw: true, TTLs: true})
			w.NoErr(raw.Delete(ctx, key))
			_, err := Load(ctx, db, file(text), LoadOptions{})
			w.NoErr(err)
		}
		time.Sleep(time.Until(began.Add(time.Minute)))
		_, err := raw.Get(ctx, key)
		w.NoErr(err)
		time.Sleep(time.Second)
		_, err = raw.Get(ctx, key)
		require.ErrorIs(w, err, app.ErrNotFound)
	})
}
