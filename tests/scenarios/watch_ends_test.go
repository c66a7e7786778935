package scenarios_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func setVersions(s *sim.World, version string) {
	for _, store := range s.Stores() {
		s.SetStoreVersion(store.ID, version)
	}
}

// watchError returns the error that ends a watch.
func watchError(w *simtest.World, db *tikvx.Client, after tikvx.Timestamp, opts ...tikvx.WatchOption) (err error) {
	ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
	defer cancel()
	for _, err = range db.Watch(ctx, jobRange, after, opts...) {
	}
	return err
}

func TestWatchRefusesStoresThatItWouldCrash(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{TiKV85: true}, 1, func(w *simtest.World, db *tikvx.Client) {
		w.Do(func(s *sim.World) { s.SetStoreVersion(3, "8.5.3") })
		after := freshTS(w, db)
		require.ErrorIs(w, watchError(w, db, after), tikvx.ErrUnsupported)
		_, err := db.WaitForChange(w.Context(), jobRange, after)
		require.ErrorIs(w, err, tikvx.ErrUnsupported)
		for _, err := range db.Follow(w.Context(), jobRange, 0) {
			require.ErrorContains(w, err, "TiKV 8.5.3 is too old for watches")
			require.ErrorContains(w, err, "offline counts until PD has removed it")
		}
	})
}

func TestWatchEndsWhenItsStoreGoesBack(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{TiKV85: true}, 1, func(w *simtest.World, db *tikvx.Client) {
		w.Do(func(s *sim.World) {
			s.After(s.Now().Add(5*time.Second), func() {
				setVersions(s, "8.5.3")
				for _, store := range s.Stores() {
					s.Crash(store.ID)
					s.Restart(store.ID, store.Address)
				}
			})
		})
		require.ErrorIs(w, watchError(w, db, freshTS(w, db)), tikvx.ErrUnsupported)
		require.ErrorIs(w, watchError(w, db, freshTS(w, db)), tikvx.ErrUnsupported, "a later watch of the same client")
	})
}

// The version changes under a running feed, which a real store cannot do.
func TestSimulatorReportsThePanicOfAnOldStore(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]int{"8.5.3": 1, "8.5.4": 0} {
		runSeed(t, sim.Config{TiKV85: true, Splits: primaryApart}, 1, func(w *simtest.World, plain *tikvx.Client) {
			db, panics := w.Client("shop", app.FastCommits()), 0
			startWatch(w, "watcher", jobRange)
			time.Sleep(time.Second)
			w.Do(func(s *sim.World) {
				setVersions(s, version)
				s.OnViolation(func(sim.Violation) { panics++ })
			})
			loseConflict(w, db)
			time.Sleep(time.Second)
			w.NoErr(plain.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
				return tx.Put([]byte("job/1"), []byte("v"))
			}, tikvx.TwoPhaseOnly()))
			w.Do(func(*sim.World) { require.Equal(w, want, panics, version) })
		})
	}
}

func TestWatchWithoutPreviousSurvivesDeleteRange(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
		const files = 70
		buffer, value := tikvx.WatchBuffer(64<<10), strings.Repeat("x", 1<<10)
		var after tikvx.Timestamp
		for i := range files {
			after = putKey(w, db, fmt.Sprint("job/", i), value)
		}
		_, err := db.DeleteRange(w.Context(), jobRange)
		w.NoErr(err)

		err = watchError(w, db, after, buffer)
		var tooLarge *tikvx.Error
		require.ErrorAs(w, err, &tooLarge)
		require.ErrorIs(w, err, tikvx.ErrTooLarge)
		require.ErrorContains(w, err, "their full size is unknown, and at least")
		for batch, err := range db.Watch(w.Context(), jobRange, after, buffer, tikvx.WithoutPrevious()) {
			w.NoErr(err)
			require.Len(w, batch.Changes, files)
			require.Nil(w, batch.Changes[0].Previous)
			require.Equal(w, tooLarge.CommitTS, batch.Changes[0].CommitTS)
			break
		}
	})
}

func TestLongPollOfAQuietRangeOutlivesGC(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{GCLife: time.Minute}, 1, func(w *simtest.World, db *tikvx.Client) {
		first := freshTS(w, db)
		after := first
		for range 8 {
			ctx, cancel := context.WithTimeout(w.Context(), 30*time.Second)
			position, err := db.WaitForChange(ctx, jobRange, after)
			cancel()
			require.ErrorIs(w, err, context.DeadlineExceeded)
			require.Greater(w, position, after)
			after = position
		}
		position, err := db.WaitForChange(w.Context(), jobRange, first)
		require.ErrorIs(w, err, tikvx.ErrTooOld)
		require.False(w, tikvx.Retryable(err))
		require.Zero(w, position)
		require.NotContains(w, err.Error(), "0 is the oldest")

		_, err = db.WaitForChange(w.Context(), jobRange, 0)
		for _, err := range []error{err, watchError(w, db, 0)} {
			require.ErrorIs(w, err, tikvx.ErrTooOld)
			require.ErrorContains(w, err, "pass the result of Client.Timestamp, or use Follow")
		}

		ctx, cancel := context.WithCancel(w.Context())
		cancel()
		position, err = db.WaitForChange(ctx, jobRange, after)
		require.ErrorIs(w, err, context.Canceled)
		require.Equal(w, after, position)
	})
}

func TestBackgroundWatchEndsWithTheContextOfItsRun(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{}, 1, func(w *simtest.World, _ *tikvx.Client) {
		startWatch(w, "watcher", jobRange)
		time.Sleep(2 * time.Second)
	})
}

type ignoredEvents struct{}

func (ignoredEvents) Post(ports.Event) {}

// The client has cached a safe point, and client-go's GC publishes none.
func TestWatchNoticesTheGCOfClientGo(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{NoGCStates: true}, 1, func(w *simtest.World, db *tikvx.Client) {
		after := putKey(w, db, "job/1", "v")
		_, err := db.SnapshotAt(after).Get(w.Context(), []byte("job/1"))
		w.NoErr(err)
		_, err = db.DeleteRange(w.Context(), jobRange)
		w.NoErr(err)
		request := &ports.AdminRequest{Kind: ports.AdminUpdateGCSafePoint, TS: freshTS(w, db)}
		w.Do(func(s *sim.World) {
			s.Client("client-go").AdministerServiceGC(request, ports.Never, ports.Tok{}, ignoredEvents{})
		})
		time.Sleep(time.Second)
		w.Do((*sim.World).Compact)
		require.ErrorIs(w, watchError(w, db, after), tikvx.ErrTooOld)
	})
}

func TestFeedOfACrashedStoreIsNotLoggedAsATimeout(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{}, 1, func(w *simtest.World, _ *tikvx.Client) {
		var log bytes.Buffer
		db := w.Client("watcher", tikvx.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		w.Go("crash", func(context.Context) error {
			time.Sleep(5 * time.Second)
			w.Do(func(s *sim.World) { s.Crash(1) })
			return nil
		})
		require.ErrorIs(w, watchError(w, db, freshTS(w, db)), context.DeadlineExceeded)
		w.NoErr(db.Close(w.Context()))
		line := regexp.MustCompile(".*feed from a store has ended.*").FindString(log.String())
		require.Contains(w, line, "the stream from the store has ended")
		require.NotContains(w, line, "deadline")
	})
}
