package scenarios_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/watch"
	"github.com/tikvx/tikvx/ports"
)

// passedFlashback is a flashback of app/ that has closed its region and has died, and a copy of app/file/ whose
// position has passed the flashback's commit_ts.
type passedFlashback struct {
	*testing.T
	ctx  context.Context
	db   *app.Client
	task *sim.Task
	w    *sim.World
	cfg  sim.Config
	job  app.FlashbackJob

	copied    string
	position  ports.Timestamp
	snapshots int
}

func withPassedFlashback(t *testing.T, test func(*passedFlashback)) {
	for _, cfg := range []sim.Config{{}, {NoGCStates: true}} {
		t.Run(fmt.Sprint("NoGCStates=", cfg.NoGCStates), func(t *testing.T) {
			t.Parallel()
			runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
				f := &passedFlashback{T: t, ctx: ctx, db: db, task: task, w: w, cfg: cfg}
				f.interrupt()
				test(f)
			})
		})
	}
}

func (f *passedFlashback) interrupt() {
	f.write("good")
	good := f.now()
	f.write("bad")
	for batch, err := range f.db.Follow(f.ctx, keyRange("app/file/", "app/file0"), 0) {
		require.NoError(f, err)
		f.apply(batch)
		if f.job.CommitTS != 0 && f.position > f.job.CommitTS {
			return
		}
		if f.job.CommitTS == 0 && f.position > good && len(batch.Changes) == 0 {
			_, err = f.db.Admin().Flashback(f.ctx, keyRange("app/", "app0"), good, saveJobUntil(&f.job, app.FlashbackFinishing))
			require.ErrorIs(f, err, errStopped)
		}
	}
}

func (f *passedFlashback) write(value string) {
	require.NoError(f, put(f.ctx, f.db, "app/account/1", value))
	require.NoError(f, put(f.ctx, f.db, "app/file/1", value))
}

func (f *passedFlashback) now() ports.Timestamp {
	now, err := f.db.Timestamp(f.ctx)
	require.NoError(f, err)
	return now
}

func (f *passedFlashback) apply(batch app.WatchBatch) {
	if batch.Reset {
		f.snapshots++
	}
	for _, c := range batch.Changes {
		f.copied = string(c.Value)
	}
	f.position = max(f.position, batch.Through)
}

// follow resumes the copy until it has reached the present.
func (f *passedFlashback) follow() {
	now := f.now()
	for batch, err := range f.db.Follow(f.ctx, keyRange("app/file/", "app/file0"), f.position) {
		require.NoError(f, err)
		if f.apply(batch); f.position >= now {
			return
		}
	}
}

// watch returns the error of a watch's first batch.
func (f *passedFlashback) watch(r app.KeyRange, after ports.Timestamp) error {
	for _, err := range f.db.Watch(f.ctx, r, after) {
		return err
	}
	return nil
}

func (f *passedFlashback) resume() {
	_, err := f.db.Admin().ResumeFlashback(f.ctx, f.job)
	require.NoError(f, err)
}

// records returns the records that PD has.
func (f *passedFlashback) records() (records []watch.Flashback) {
	list := sinkFunc(func(ev ports.Event) {
		for _, b := range ev.Admin.GC.Barriers {
			if record, isRecord := watch.ParseFlashback(b); isRecord {
				records = append(records, record)
			}
		}
	})
	pd, r := f.w.Client("pd"), ports.AdminRequest{Kind: ports.AdminGCState, Keyspace: ports.NullKeyspace, Barriers: true}
	if f.cfg.NoGCStates {
		r.Kind, r.TS = ports.AdminServices, f.now()
		pd.AdministerServiceGC(&r, ports.Never, ports.Tok{}, list)
	} else {
		pd.Administer(&r, ports.Never, ports.Tok{}, list)
	}
	f.task.Sleep(time.Second)
	return records
}

func TestFollowThatResumesAcrossAFlashbackStartsOver(t *testing.T) {
	t.Parallel()
	withPassedFlashback(t, func(f *passedFlashback) {
		f.resume()
		require.ErrorIs(f, f.watch(keyRange("app/file/", "app/file0"), f.position), app.ErrTooOld)
		f.follow()
		require.Equal(f, "good", f.copied)
		require.Equal(f, 2, f.snapshots)
	})
}

func TestWatchThatHasMissedNoFlashbackNoticesNothing(t *testing.T) {
	t.Parallel()
	withPassedFlashback(t, func(f *passedFlashback) {
		f.resume()
		files := keyRange("app/file/", "app/file0")
		require.NoError(f, f.watch(files, f.job.CommitTS-1))
		require.NoError(f, f.watch(files, f.now()))
		for _, r := range []app.KeyRange{keyRange("app/", "app/g"), keyRange("a", "b"), keyRange("app0", "b")} {
			require.NoError(f, f.watch(r, f.position))
		}
		state, err := f.db.Admin().GCState(f.ctx)
		require.NoError(f, err)
		require.Empty(f, state.Barriers)
	})
}

func TestRecordOfAFlashbackLastsUntilGCHasPassedIt(t *testing.T) {
	t.Parallel()
	withPassedFlashback(t, func(f *passedFlashback) {
		f.resume()
		f.task.Sleep(time.Hour)
		for _, left := range []int{1, 0} { // the first round passes the record, and the second deletes it
			_, err := f.db.Admin().GC(f.ctx, 10*time.Minute)
			require.NoError(f, err)
			require.Len(f, f.records(), left)
			require.ErrorIs(f, f.watch(keyRange("app/file/", "app/file0"), f.position), app.ErrTooOld)
		}
	})
}

// A job that dies after it has restored the follower's region leaves a record without an end.
func TestFollowStartsOverOnceBesideADeadFlashback(t *testing.T) {
	t.Parallel()
	withPassedFlashback(t, func(f *passedFlashback) {
		_, err := f.db.Admin().ResumeFlashback(f.ctx, f.job, app.SaveFlashback(func(app.FlashbackJob) error {
			return errStopped
		}))
		require.ErrorIs(f, err, errStopped)
		require.Zero(f, f.records()[0].Until)
		f.follow()
		require.Equal(f, "good", f.copied)
		require.Equal(f, 2, f.snapshots)

		require.NoError(f, f.db.Admin().CancelFlashback(f.ctx, f.job.Range, f.job.StartTS))
		records := f.records()
		require.Len(f, records, 1)
		require.NotZero(f, records[0].Until)
		require.NoError(f, f.watch(keyRange("app/file/", "app/file0"), f.now()))
	})
}
