package embed_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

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
	alone(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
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
	onHalfFlashback(t, "new", func(ctx context.Context, x *halfFlashback) {
		state, err := x.db.Admin().GCState(ctx)
		require.NoError(t, err)
		require.NoError(t, x.db.Admin().DeleteBarrier(ctx, state.Barriers[0].Name))
		require.NoError(t, x.db.Admin().CancelFlashback(ctx, app.KeyRange{}, x.job.StartTS))
	})
}

// A region is opened by a request that restores nothing, as the late one of an earlier cancellation is.
func TestFlashbackVerifiesOpenRegions(t *testing.T) {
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
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 7, Name: "a", OwnGC: true}, {ID: 77, Name: "b"}}}
	alone(t, cfg, func(ctx context.Context, none *app.Client, task *sim.Task, w *sim.World) {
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
