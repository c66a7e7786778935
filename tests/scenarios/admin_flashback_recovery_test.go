package scenarios_test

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

// regionStartKeys returns the start keys of 40 regions.
func regionStartKeys() (keys []string) {
	for i := range 40 {
		keys = append(keys, fmt.Sprintf("k%02d", i))
	}
	return keys
}

func putInEachRegion(ctx context.Context, db *app.Client, value string) error {
	return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
		for _, k := range regionStartKeys() {
			if err := tx.Put([]byte(k), []byte(value)); err != nil {
				return err
			}
		}
		return nil
	})
}

// A process stalls while it saves its job, in each phase in turn. Another process finishes the job meanwhile. The first
// process must not change any value when it continues.
func TestStalledFlashbackChangesNothingAfterTakeover(t *testing.T) {
	t.Parallel()
	simtest.Run(t, sim.Config{Splits: keyList(regionStartKeys()...)}, func(w *simtest.World, db *app.Client) {
		ctx := w.Context()
		w.NoErr(putInEachRegion(ctx, db, "old"))
		to, err := db.Timestamp(ctx)
		w.NoErr(err)
		w.NoErr(putInEachRegion(ctx, db, "by mistake"))
		for _, pause := range []int{1, 2, 3, 4} { // the job is saved four times before its last regions finish
			saved, other := 0, w.Client(fmt.Sprint("other", pause))
			_, err = db.Admin().Flashback(ctx, app.KeyRange{}, to, func(job app.FlashbackJob) error {
				if saved++; saved != pause {
					return nil
				}
				_, err := other.Admin().ResumeFlashback(ctx, job, app.SaveFlashback(func(app.FlashbackJob) error { return nil }))
				w.NoErr(err)
				w.NoErr(putInEachRegion(ctx, other, "precious"))
				return nil
			})
			require.ErrorIs(w, err, app.ErrRejected, "pause %d", pause)
			s, err := db.Snapshot(ctx)
			w.NoErr(err)
			for _, k := range regionStartKeys() {
				v, err := s.Get(ctx, []byte(k))
				w.NoErr(err)
				require.Equal(w, "precious", string(v))
			}
			w.NoErr(putInEachRegion(ctx, db, "by mistake"))
			state, err := db.Admin().GCState(ctx)
			w.NoErr(err)
			require.Empty(w, state.Barriers)
		}
	})
}

// A process stalls while it prepares regions, and prepares some regions after another process has finished the job. The
// stalled process must reopen these regions without changing a value.
func TestFlashbackReopensRegionsPreparedTooLate(t *testing.T) {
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

func TestFlashbackJobOfAnotherClusterIsRejected(t *testing.T) {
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
		job.Cluster = 0 // older versions saved jobs without a cluster ID
		require.NoError(t, db.Admin().EndFlashback(ctx, job))
	})
}

// The process dies in each phase in turn, and its job is lost. CancelFlashback reopens the range with its current
// values, and a new flashback then succeeds.
func TestCancelFlashbackReopensTheRangeInAnyPhase(t *testing.T) {
	t.Parallel()
	for _, until := range []app.FlashbackPhase{app.FlashbackPreparing, app.FlashbackFinishing} {
		simtest.Run(t, sim.Config{Splits: keyList(regionStartKeys()...)}, func(w *simtest.World, db *app.Client) {
			ctx := w.Context()
			w.NoErr(putInEachRegion(ctx, db, "old"))
			to, err := db.Timestamp(ctx)
			w.NoErr(err)
			w.NoErr(putInEachRegion(ctx, db, "by mistake"))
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
				require.ErrorIs(w, putInEachRegion(ctx, db, "refused"), app.ErrRejected)
			}
			require.ErrorIs(w, db.Admin().CancelFlashback(ctx, app.KeyRange{}, start+1), app.ErrMisuse)
			w.NoErr(db.Admin().CancelFlashback(ctx, app.KeyRange{}, start))
			s, err := db.Snapshot(ctx)
			w.NoErr(err)
			for _, k := range regionStartKeys() {
				v, err := s.Get(ctx, []byte(k))
				w.NoErr(err)
				require.Equal(w, want, string(v))
			}
			w.NoErr(putInEachRegion(ctx, db, "newer"))
			_, err = db.Admin().Flashback(ctx, app.KeyRange{}, to, func(app.FlashbackJob) error { return nil })
			w.NoErr(err)
			state, err := db.Admin().GCState(ctx)
			w.NoErr(err)
			require.Empty(w, state.Barriers)
		})
	}
}

var errStopped = errors.New("the process has stopped")

// saveJobUntil returns a function that saves the job in *job, and fails once the job has reached the phase stop.
func saveJobUntil(job *app.FlashbackJob, stop app.FlashbackPhase) func(app.FlashbackJob) error {
	return func(j app.FlashbackJob) error {
		if *job = j; j.Phase == stop {
			return errStopped
		}
		return nil
	}
}

// interruptedFlashback is a cluster with two flashback jobs. earlier has finished. job has prepared its range, but has
// not written anything.
type interruptedFlashback struct {
	w            *sim.World
	db           *app.Client
	earlier, job app.FlashbackJob
}

// runOnInterruptedFlashback runs a test on an [interruptedFlashback]. It then checks that the key "f/1" has the value
// want, and that no GC barrier remains.
func runOnInterruptedFlashback(t *testing.T, want string, test func(context.Context, *interruptedFlashback)) {
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		x, r := &interruptedFlashback{w: w, db: db}, app.PrefixRange([]byte("f/"))
		require.NoError(t, put(ctx, db, "f/1", "old"))
		to, err := db.Timestamp(ctx)
		require.NoError(t, err)
		_, err = db.Admin().Flashback(ctx, r, to, saveJobUntil(&x.earlier, app.FlashbackFinishing+1))
		require.NoError(t, err)
		require.NoError(t, put(ctx, db, "f/0", "new"))
		require.NoError(t, put(ctx, db, "f/1", "new"))
		_, err = db.Admin().Flashback(ctx, r, to, saveJobUntil(&x.job, app.FlashbackFinishing))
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

func TestFlashbackIsUnaffectedByCallsWithWrongJobOrRange(t *testing.T) {
	t.Parallel()
	runOnInterruptedFlashback(t, "old", func(ctx context.Context, x *interruptedFlashback) {
		admin, second := x.db.Admin(), app.FlashbackJob{}
		_, err := admin.Flashback(ctx, x.job.Range, x.job.To, saveJobUntil(&second, app.FlashbackFinishing))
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

// The cancellation has already reopened a region. A resumed job would mistake that region for a finished region, so the
// job must not be resumed.
func TestCancelledFlashbackIsNotResumed(t *testing.T) {
	t.Parallel()
	runOnInterruptedFlashback(t, "new", func(ctx context.Context, x *interruptedFlashback) {
		require.NoError(t, x.w.Script("lose-reply verb=FlashbackToVersion"))
		short, cancel := embed.Context(x.w, time.Second)
		defer cancel()
		require.Error(t, x.db.Admin().CancelFlashback(short, x.job.Range, x.job.StartTS))
		_, err := x.db.Admin().ResumeFlashback(ctx, x.job)
		require.ErrorIs(t, err, app.ErrRejected)
		require.NoError(t, x.db.Admin().CancelFlashback(ctx, x.job.Range, x.job.StartTS))
	})
}

func TestCancelFlashbackSucceedsWithoutItsBarrier(t *testing.T) {
	t.Parallel()
	runOnInterruptedFlashback(t, "new", func(ctx context.Context, x *interruptedFlashback) {
		state, err := x.db.Admin().GCState(ctx)
		require.NoError(t, err)
		require.NoError(t, x.db.Admin().DeleteBarrier(ctx, state.Barriers[0].Name))
		require.NoError(t, x.db.Admin().CancelFlashback(ctx, app.KeyRange{}, x.job.StartTS))
	})
}

// A region is reopened by a request that restores nothing, like a delayed request of an earlier cancellation. The
// resumed job must fail instead of reporting success.
func TestFlashbackVerifiesOpenRegions(t *testing.T) {
	t.Parallel()
	runOnInterruptedFlashback(t, "old", func(ctx context.Context, x *interruptedFlashback) {
		admin, other := x.db.Admin(), x.job
		state, err := admin.GCState(ctx)
		require.NoError(t, err)
		require.NoError(t, admin.CancelFlashback(ctx, x.job.Range, x.job.StartTS))
		require.NoError(t, admin.SetBarrier(ctx, state.Barriers[0]))
		for range 2 {
			_, err := admin.ResumeFlashback(ctx, x.job, app.SaveFlashback(saveJobUntil(&x.job, app.FlashbackBegun)))
			require.ErrorIs(t, err, app.ErrRejected)
		}
		_, err = admin.Flashback(ctx, x.job.Range, x.job.To, saveJobUntil(&other, app.FlashbackFinishing+1))
		require.NoError(t, err)
		require.NoError(t, admin.CancelFlashback(ctx, x.job.Range, x.job.StartTS))
	})
}

// Only a client of the flashback's keyspace can cancel the flashback. The flashback's GC barrier also blocks
// keyspace-level GC.
func TestCancelFlashbackFromAnotherKeyspaceIsMisuse(t *testing.T) {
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
		_, err = a.Admin().Flashback(ctx, app.KeyRange{}, to, saveJobUntil(&job, app.FlashbackFinishing))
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

// A store receives a PrepareFlashbackToVersion request after the flashback has finished. The request must have no
// effect.
func TestLateFlashbackPrepareHasNoEffect(t *testing.T) {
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

// Regions are prepared again after the flashback has finished. EndFlashback reopens these regions and keeps later
// writes.
func TestEndFlashbackReopensRegionsPreparedLate(t *testing.T) {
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

		// Simulate delayed prepare requests by sending them again. Restoring the GC barrier makes the job look unfinished.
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
