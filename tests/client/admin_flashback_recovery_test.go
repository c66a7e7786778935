package client_test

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
	t.Parallel()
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
	t.Parallel()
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
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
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
	t.Parallel()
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

var errStopped = errors.New("the process has stopped")

// keepJob returns a function that stores a job, and fails when that has reached a phase.
func keepJob(job *app.FlashbackJob, stop app.FlashbackPhase) func(app.FlashbackJob) error {
	return func(j app.FlashbackJob) error {
		if *job = j; j.Phase == stop {
			return errStopped
		}
		return nil
	}
}

// halfFlashback is a cluster with a flashback that has closed its range and written nothing, and an earlier one.
type halfFlashback struct {
	w            *sim.World
	db           *app.Client
	earlier, job app.FlashbackJob
}

// onHalfFlashback runs a test on such a cluster. In the end the key has a value, and no barrier is left.
func onHalfFlashback(t *testing.T, want string, test func(context.Context, *halfFlashback)) {
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		x, r := &halfFlashback{w: w, db: db}, app.PrefixRange([]byte("f/"))
		require.NoError(t, put(ctx, db, "f/1", "old"))
		to, err := db.Timestamp(ctx)
		require.NoError(t, err)
		_, err = db.Admin().Flashback(ctx, r, to, keepJob(&x.earlier, app.FlashbackFinishing+1))
		require.NoError(t, err)
		require.NoError(t, put(ctx, db, "f/0", "new"))
		require.NoError(t, put(ctx, db, "f/1", "new"))
		_, err = db.Admin().Flashback(ctx, r, to, keepJob(&x.job, app.FlashbackFinishing))
		require.ErrorIs(t, err, errStopped)
		test(ctx, x)
		s, err := db.Snapshot(ctx)
		require.NoError(t, err)
		value, err := s.Get(ctx, []byte("f/1"))
		require.NoError(t, err)
		require.Equal(t, want, string(value))
		state, err := db.Admin().GCState(ctx)
		require.NoError(t, err)
		require.Empty(t, state.Barriers)
	})
}

// Calls with another job or another range leave a flashback as it is.
func TestFlashbackSurvivesMistakes(t *testing.T) {
	t.Parallel()
	onHalfFlashback(t, "old", func(ctx context.Context, x *halfFlashback) {
		admin, second := x.db.Admin(), app.FlashbackJob{}
		_, err := admin.Flashback(ctx, x.job.Range, x.job.To, keepJob(&second, app.FlashbackFinishing))
		require.ErrorIs(t, err, app.ErrRejected)
		require.NoError(t, admin.CancelFlashback(ctx, app.KeyRange{}, second.StartTS))
		require.NoError(t, admin.EndFlashback(ctx, x.earlier))
		for _, prefix := range []string{"a/", "f/1", "g/"} {
			require.ErrorIs(t, admin.CancelFlashback(ctx, app.PrefixRange([]byte(prefix)), x.job.StartTS), app.ErrMisuse)
		}
		_, err = admin.ResumeFlashback(ctx, x.job)
		require.NoError(t, err)
	})
}

// A job whose cancellation has opened a region is not resumed: it would take that region for finished.
func TestCancelledFlashbackIsNotResumed(t *testing.T) {
	t.Parallel()
	onHalfFlashback(t, "new", func(ctx context.Context, x *halfFlashback) {
		require.NoError(t, x.w.Script("lose-reply verb=FlashbackToVersion"))
		short, cancel := embed.Context(x.w, time.Second)
		defer cancel()
		require.Error(t, x.db.Admin().CancelFlashback(short, x.job.Range, x.job.StartTS))
		_, err := x.db.Admin().ResumeFlashback(ctx, x.job)
		require.ErrorIs(t, err, app.ErrRejected)
		require.NoError(t, x.db.Admin().CancelFlashback(ctx, x.job.Range, x.job.StartTS))
	})
}

func TestCancelFlashbackWithoutBarrier(t *testing.T) {
	t.Parallel()
	onHalfFlashback(t, "new", func(ctx context.Context, x *halfFlashback) {
		state, err := x.db.Admin().GCState(ctx)
		require.NoError(t, err)
		require.NoError(t, x.db.Admin().DeleteBarrier(ctx, state.Barriers[0].Name))
		require.NoError(t, x.db.Admin().CancelFlashback(ctx, app.KeyRange{}, x.job.StartTS))
	})
}

// A region is opened by a request that restores nothing, as the late one of an earlier cancellation is.
func TestFlashbackVerifiesOpenRegions(t *testing.T) {
	t.Parallel()
	onHalfFlashback(t, "old", func(ctx context.Context, x *halfFlashback) {
		admin, other := x.db.Admin(), x.job
		state, err := admin.GCState(ctx)
		require.NoError(t, err)
		require.NoError(t, admin.CancelFlashback(ctx, x.job.Range, x.job.StartTS))
		require.NoError(t, admin.SetBarrier(ctx, state.Barriers[0]))
		for range 2 {
			_, err := admin.ResumeFlashback(ctx, x.job, app.SaveFlashback(keepJob(&x.job, app.FlashbackBegun)))
			require.ErrorIs(t, err, app.ErrRejected)
		}
		_, err = admin.Flashback(ctx, x.job.Range, x.job.To, keepJob(&other, app.FlashbackFinishing+1))
		require.NoError(t, err)
		require.NoError(t, admin.CancelFlashback(ctx, x.job.Range, x.job.StartTS))
	})
}

// Only a client of its keyspace cancels a flashback. Its barrier also holds back the keyspace's own collector.
func TestCancelFlashbackInOtherKeyspace(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 7, Name: "a", OwnGC: true}, {ID: 77, Name: "b"}}}
	runTask(t, cfg, func(ctx context.Context, none *app.Client, task *sim.Task, w *sim.World) {
		a, _, err := embed.Tasks(w, "a", 1, app.WithKeyspace("a"))
		require.NoError(t, err)
		b, _, err := embed.Tasks(w, "b", 1, app.WithKeyspace("b"))
		require.NoError(t, err)
		barriers := func() (n int) {
			state := sinkFunc(func(ev ports.Event) { n = len(ev.Admin.GC.Barriers) })
			own := &ports.AdminRequest{Kind: ports.AdminGCState, Keyspace: 7, Barriers: true}
			w.Client("pd").Administer(own, ports.Never, ports.Tok{}, state)
			task.Sleep(time.Second)
			return n
		}
		var job app.FlashbackJob
		to, err := a.Timestamp(ctx)
		require.NoError(t, err)
		_, err = a.Admin().Flashback(ctx, app.KeyRange{}, to, keepJob(&job, app.FlashbackFinishing))
		require.ErrorIs(t, err, errStopped)
		for _, db := range []*app.Client{none, b} {
			require.ErrorIs(t, db.Admin().CancelFlashback(ctx, app.KeyRange{}, job.StartTS), app.ErrMisuse)
		}
		require.Equal(t, 1, barriers())
		require.NoError(t, a.Admin().CancelFlashback(ctx, app.KeyRange{}, job.StartTS))
		require.Zero(t, barriers())
		require.NoError(t, put(ctx, a, "k", "v"))
	})
}

// TestLateFlashbackRequest: a request to prepare a region that a store gets after the end of the flashback has no
// effect.
func TestLateFlashbackRequest(t *testing.T) {
	t.Parallel()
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
	t.Parallel()
	cfg := sim.Config{Splits: keyList("c", "g")}
	runTask(t, cfg, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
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
