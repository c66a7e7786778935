package embed_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// TestLateFlashbackRequest: a request to prepare a region that a store gets after the end of the flashback has no
// effect.
func TestLateFlashbackRequest(t *testing.T) {
	w, err := sim.New(sim.Config{Splits: keyList("c", "g")})
	require.NoError(t, err)
	defer w.Close()
	var late *sim.Exchange
	w.Intercept(ports.VerbPrepareFlashbackToVersion, func(x *sim.Exchange) {
		if late == nil {
			late = x
			x.Fail(ports.CauseTimeout)
		}
	})
	db, _, err := embed.Tasks(w, "client", 1)
	require.NoError(t, err)
	done := false
	w.Go("client", func(task *sim.Task) {
		ctx, cancel := embed.Context(w, time.Hour)
		defer cancel()
		to, err := db.Timestamp(ctx)
		require.NoError(t, err)
		for _, k := range []string{"a", "d", "h"} {
			require.NoError(t, put(ctx, db, k, "by mistake"))
		}
		var last app.FlashbackJob
		_, err = db.Admin().Flashback(ctx, app.KeyRange{}, to, func(j app.FlashbackJob) error {
			last = j
			return nil
		})
		require.NoError(t, err)
		require.Empty(t, last.Late)
		require.NotNil(t, late)
		late.Release()
		task.Sleep(time.Second)
		for _, k := range []string{"a", "d", "h"} {
			require.NoError(t, put(ctx, db, k, "new"))
		}
		done = true
	})
	w.Run(w.Now().Add(time.Hour), func() bool { return done })
	require.True(t, done)
}

// TestEndFlashback: regions that are closed after the end are opened, with what was written since.
func TestEndFlashback(t *testing.T) {
	alone(t, sim.Config{Splits: keyList("c", "g")}, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
		require.NoError(t, put(ctx, db, "d", "old"))
		to, err := db.Timestamp(ctx)
		require.NoError(t, err)
		for _, k := range []string{"a", "d", "h"} {
			require.NoError(t, put(ctx, db, k, "new"))
		}
		admin := db.Admin()
		var preparing, finished app.FlashbackJob
		_, err = admin.Flashback(ctx, app.KeyRange{}, to, func(j app.FlashbackJob) error {
			if finished = j; j.Phase == app.FlashbackPreparing && preparing.StartTS == 0 {
				preparing = j
			}
			return nil
		})
		require.NoError(t, err)
		require.NoError(t, put(ctx, db, "a", "newer"))
		require.NoError(t, put(ctx, db, "e", "newer"))

		// The same requests once more are what stores see that execute the first ones late. With its barrier, the job
		// seems not to have ended.
		require.NoError(t, admin.SetBarrier(ctx, app.Barrier{
			Name: fmt.Sprint("flashback-", uint64(preparing.StartTS)), TS: to, TTL: app.Forever,
		}))
		stop := errors.New("stop")
		_, err = admin.ResumeFlashback(ctx, preparing, app.SaveFlashback(func(j app.FlashbackJob) error {
			if j.Phase == app.FlashbackFinishing {
				return stop
			}
			return nil
		}))
		require.ErrorIs(t, err, stop)
		require.ErrorIs(t, put(ctx, db, "a", "refused"), app.ErrRejected)
		require.ErrorIs(t, admin.EndFlashback(ctx, preparing), app.ErrMisuse)
		for range 2 {
			require.NoError(t, admin.EndFlashback(ctx, finished))
			now, err := db.Snapshot(ctx)
			require.NoError(t, err)
			text, err := contents(ctx, now)
			require.NoError(t, err)
			require.Equal(t, "a=newer d=old e=newer ", text)
		}
		for _, k := range []string{"a", "d", "h"} {
			require.NoError(t, put(ctx, db, k, "written"))
		}
	})
}
