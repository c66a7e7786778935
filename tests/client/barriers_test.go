package client_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// underBothPDs runs a test under a PD with GC states, and under one without.
func underBothPDs(t *testing.T, test func(*simtest.World, *tikvx.Client)) {
	t.Run("GC states", func(t *testing.T) { run(t, sim.Config{}, test) })
	t.Run("no GC states", func(t *testing.T) { run(t, releasedPD, test) })
}

// The job's barrier has held a collection back, and is gone when the next job sets its own.
func TestCancelledFlashbackCanBeginAgainAfterACollection(t *testing.T) {
	underBothPDs(t, func(w *simtest.World, db *tikvx.Client) {
		ctx, admin, keys := w.Context(), db.Admin(), tikvx.PrefixRange(b("k"))
		good := overwrite(w, db, "good")
		overwrite(w, db, "mistake")
		var job tikvx.FlashbackJob
		died := errors.New("the program has died")
		_, err := admin.Flashback(ctx, keys, good.TS(), func(j tikvx.FlashbackJob) error {
			if job = j; j.Phase == app.FlashbackFinishing {
				return died
			}
			return nil
		})
		require.ErrorIs(w, err, died)
		time.Sleep(time.Hour)
		_, err = admin.GC(ctx, 10*time.Minute)
		require.ErrorIs(w, err, tikvx.ErrRejected, "it cannot resolve the locks of a closed range")
		state, err := admin.GCState(ctx)
		w.NoErr(err)
		require.Equal(w, good.TS(), state.TxnSafePoint)

		w.NoErr(admin.CancelFlashback(ctx, keys, job.StartTS))
		_, err = admin.Flashback(ctx, keys, good.TS(), func(tikvx.FlashbackJob) error { return nil })
		w.NoErr(err)
		now, err := db.Snapshot(ctx)
		w.NoErr(err)
		value, err := now.Get(ctx, b("k"))
		w.NoErr(err)
		require.Equal(w, "good", string(value))
	})
}

// PD would list it under another name, by which it cannot be deleted.
func TestBarrierNameMustBeUTF8(t *testing.T) {
	underBothPDs(t, func(w *simtest.World, db *tikvx.Client) {
		barrier := tikvx.Barrier{Name: "backup\xff", TS: overwrite(w, db, "v").TS(), TTL: tikvx.Forever}
		require.ErrorIs(w, db.Admin().SetBarrier(w.Context(), barrier), tikvx.ErrMisuse)
		state, err := db.Admin().GCState(w.Context())
		w.NoErr(err)
		require.Empty(w, state.Barriers)
	})
}
