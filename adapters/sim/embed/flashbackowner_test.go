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
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// areas are the first keys of regions.
func areas() (keys []string) {
	for i := range 40 {
		keys = append(keys, fmt.Sprintf("k%02d", i))
	}
	return keys
}

func putAreas(ctx context.Context, db *app.Client, value string) error {
	return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
		for _, k := range areas() {
			if err := tx.Put([]byte(k), []byte(value)); err != nil {
				return err
			}
		}
		return nil
	})
}

// TestFlashbackThatStoodStill: a process that stands still while it stores its job changes nothing any more if another
// one has finished the job meanwhile, whatever the phase.
func TestFlashbackThatStoodStill(t *testing.T) {
	simtest.Run(t, sim.Config{Splits: keyList(areas()...)}, func(w *simtest.World, db *app.Client) {
		ctx := w.Context()
		w.NoErr(putAreas(ctx, db, "old"))
		to, err := db.Timestamp(ctx)
		w.NoErr(err)
		w.NoErr(putAreas(ctx, db, "by mistake"))
		for _, pause := range []int{1, 2, 3, 4} { // the job is stored four times before its last regions are done
			saved, other := 0, w.Client(fmt.Sprint("other", pause))
			_, err = db.Admin().Flashback(ctx, app.KeyRange{}, to, func(job app.FlashbackJob) error {
				if saved++; saved != pause {
					return nil
				}
				_, err := other.Admin().ResumeFlashback(ctx, job, app.SaveFlashback(func(app.FlashbackJob) error { return nil }))
				w.NoErr(err)
				w.NoErr(putAreas(ctx, other, "precious"))
				return nil
			})
			require.ErrorIs(w, err, app.ErrRejected, "pause %d", pause)
			s, err := db.Snapshot(ctx)
			w.NoErr(err)
			for _, k := range areas() {
				v, err := s.Get(ctx, []byte(k))
				w.NoErr(err)
				require.Equal(w, "precious", string(v))
			}
			w.NoErr(putAreas(ctx, db, "by mistake"))
			state, err := db.Admin().GCState(ctx)
			w.NoErr(err)
			require.Empty(w, state.Barriers)
		}
	})
}

// TestFlashbackOpensWhatItLockedTooLate: a process that stands still while it locks regions locks some after another
// one has finished the job. It opens them, and no value changes.
func TestFlashbackOpensWhatItLockedTooLate(t *testing.T) {
	w, err := sim.New(sim.Config{Splits: keyList("c", "g")})
	require.NoError(t, err)
	defer w.Close()
	first, _, err := embed.Tasks(w, "first", 1)
	require.NoError(t, err)
	other, _, err := embed.Tasks(w, "other", 2)
	require.NoError(t, err)
	var job app.FlashbackJob
	var to ports.Timestamp
	ended := 0
	halted := false
	intercept(w, "first", ports.VerbPrepareFlashbackToVersion, func(x *sim.Exchange) {
		if halted {
			return
		}
		halted = true
		x.IgnoreDeadline()
		x.Hold()
		stored := job
		w.Go("other", func(*sim.Task) {
			ctx, cancel := embed.Context(w, time.Hour)
			defer cancel()
			_, err := other.Admin().ResumeFlashback(ctx, stored, app.SaveFlashback(func(app.FlashbackJob) error { return nil }))
			require.NoError(t, err)
			for _, k := range []string{"a", "d", "h"} {
				require.NoError(t, put(ctx, other, k, "precious"))
			}
			x.Release()
			ended++
		})
	})
	w.Go("first", func(*sim.Task) {
		ctx, cancel := embed.Context(w, time.Hour)
		defer cancel()
		to, err = first.Timestamp(ctx)
		require.NoError(t, err)
		for _, k := range []string{"a", "d", "h"} {
			require.NoError(t, put(ctx, first, k, "by mistake"))
		}
		_, err = first.Admin().Flashback(ctx, app.KeyRange{}, to, func(j app.FlashbackJob) error {
			job = j
			return nil
		}, app.Parallel(1))
		require.ErrorIs(t, err, app.ErrRejected)
		s, err := first.Snapshot(ctx)
		require.NoError(t, err)
		text, err := contents(ctx, s)
		require.NoError(t, err)
		require.Equal(t, "a=precious d=precious h=precious ", text)
		for _, k := range []string{"a", "d", "h"} {
			require.NoError(t, put(ctx, first, k, "new"))
		}
		ended++
	})
	w.Run(w.Now().Add(time.Hour), func() bool { return ended == 2 })
	require.Equal(t, 2, ended)
}

// TestFlashbackOfAnotherCluster: its job is refused.
func TestFlashbackOfAnotherCluster(t *testing.T) {
	alone(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
		to, err := db.Timestamp(ctx)
		require.NoError(t, err)
		require.NoError(t, put(ctx, db, "a", "new"))
		var job app.FlashbackJob
		save := func(j app.FlashbackJob) error {
			job = j
			return nil
		}
		_, err = db.Admin().Flashback(ctx, app.KeyRange{}, to, save)
		require.NoError(t, err)
		require.Equal(t, db.Admin().ClusterID(), job.Cluster)
		require.NotZero(t, job.Cluster)
		job.Cluster++
		_, err = db.Admin().ResumeFlashback(ctx, job, app.SaveFlashback(save))
		require.ErrorIs(t, err, app.ErrMisuse)
		require.ErrorIs(t, db.Admin().EndFlashback(ctx, job), app.ErrMisuse)
		job.Cluster = 0 // as older versions have stored it
		require.NoError(t, db.Admin().EndFlashback(ctx, job))
	})
}

// TestCancelFlashback: a range whose flashback has lost its job is opened, with the values that it has, whatever the
// phase. Then the flashback can be made again.
func TestCancelFlashback(t *testing.T) {
	for _, until := range []app.FlashbackPhase{app.FlashbackPreparing, app.FlashbackFinishing} {
		simtest.Run(t, sim.Config{Splits: keyList(areas()...)}, func(w *simtest.World, db *app.Client) {
			ctx := w.Context()
			w.NoErr(putAreas(ctx, db, "old"))
			to, err := db.Timestamp(ctx)
			w.NoErr(err)
			w.NoErr(putAreas(ctx, db, "by mistake"))
			died, start := errors.New("the process has died"), ports.Timestamp(0)
			save := func(job app.FlashbackJob) error {
				if start = job.StartTS; job.Phase == until && len(job.Rest) == 0 || job.Phase > until {
					return died
				}
				return nil
			}
			_, err = db.Admin().Flashback(ctx, app.KeyRange{}, to, save)
			require.ErrorIs(w, err, died)
			want := "old"
			if until == app.FlashbackPreparing {
				want = "by mistake"
				require.ErrorIs(w, putAreas(ctx, db, "refused"), app.ErrRejected)
			}
			require.ErrorIs(w, db.Admin().CancelFlashback(ctx, app.KeyRange{}, start+1), app.ErrMisuse)
			w.NoErr(db.Admin().CancelFlashback(ctx, app.KeyRange{}, start))
			s, err := db.Snapshot(ctx)
			w.NoErr(err)
			for _, k := range areas() {
				v, err := s.Get(ctx, []byte(k))
				w.NoErr(err)
				require.Equal(w, want, string(v))
			}
			w.NoErr(putAreas(ctx, db, "newer"))
			_, err = db.Admin().Flashback(ctx, app.KeyRange{}, to, func(app.FlashbackJob) error { return nil })
			w.NoErr(err)
			state, err := db.Admin().GCState(ctx)
			w.NoErr(err)
			require.Empty(w, state.Barriers)
		})
	}
}
