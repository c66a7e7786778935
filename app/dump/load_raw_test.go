package dump

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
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

// A load takes the latch by default, and yet does not end when a connection breaks.
func TestRawLoadTakesTheLatchAndResends(t *testing.T) {
	for name, c := range map[string]struct {
		option  app.RawOption
		latch   bool
		outcome app.Outcome
	}{
		"default":   {nil, true, app.Applied},
		"atomic":    {app.Atomic(), true, app.Unknown},
		"unordered": {app.Unordered(), false, app.Applied},
	} {
		simulate(t, sim.Config{RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
			sent := 0
			w.Intercept(ports.VerbRawBatchPut, func(x *sim.Exchange) {
				require.Equal(w, c.latch, x.Request.(*ports.RawBatchPutRequest).ForCAS, name)
				sent++
				if sent == 1 {
					x.Fail(ports.CauseConnection)
				}
			})
			opts := LoadOptions{RawOptions: []app.RawOption{c.option}}
			_, err := Load(w.Context(), db, file(dumpText(data{"k": "v"}, true)), opts)
			require.Equal(w, c.outcome, app.OutcomeOf(err), name)
			require.Equal(w, c.outcome == app.Applied, sent > 1, name)
		})
	}
}
