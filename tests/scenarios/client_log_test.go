package scenarios_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/app/query"
)

// funcHandler is a log handler that calls handle for each record of at least its level.
type funcHandler struct {
	level  slog.Level
	handle func()
}

func (h funcHandler) Enabled(_ context.Context, l slog.Level) bool { return l >= h.level }
func (h funcHandler) WithAttrs([]slog.Attr) slog.Handler           { return h }
func (h funcHandler) WithGroup(string) slog.Handler                { return h }

func (h funcHandler) Handle(context.Context, slog.Record) error {
	h.handle()
	return nil
}

// The client warns of a failed store on the goroutine that refreshes its caches, and writes debug records on the
// callers' goroutines.
func TestBlockedLogCostsRecordsAndNoCalls(t *testing.T) {
	t.Parallel()
	for _, level := range []slog.Level{slog.LevelWarn, slog.LevelDebug} {
		synctest.Test(t, func(t *testing.T) {
			fullPipe := make(chan struct{})
			defer close(fullPipe)
			db, wall, err := embed.Open(sim.Config{}, app.WithLogger(slog.New(funcHandler{level, func() { <-fullPipe }})))
			require.NoError(t, err)
			require.NoError(t, put(t.Context(), db, "k", "v"))
			wall.Do(func(w *sim.World) { w.Crash(1) })
			for range 300 {
				time.Sleep(time.Second)
				require.NoError(t, put(t.Context(), db, "k", "v"))
			}
			require.Equal(t, level == slog.LevelDebug, db.Health().DroppedLogRecords > 0, "only debug records fill the queue")
			require.NoError(t, db.Close(t.Context()))
		})
	}
}

func TestPortsDoNotWaitForABlockedLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fullPipe := make(chan struct{})
		defer close(fullPipe)
		_, err := app.Open(t.Context(), func(_ context.Context, c app.Connection) (app.Ports, error) {
			c.Logger.Warn("no leader")
			return app.Ports{}, context.DeadlineExceeded
		}, app.WithLogger(slog.New(funcHandler{handle: func() { <-fullPipe }})))
		require.ErrorIs(t, err, app.ErrUnavailable)
	})
}

func TestBackupAdvancesDespiteABlockedLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, _ := openWall(t, sim.Config{})
		fullPipe := make(chan struct{})
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		context.AfterFunc(ctx, func() { close(fullPipe) })
		now, err := db.Timestamp(ctx)
		require.NoError(t, err)
		require.NoError(t, backup.Run(ctx, db, t.TempDir(), backup.Options{
			Range: app.PrefixRange(b("job/")), Logger: slog.New(funcHandler{handle: func() { <-fullPipe }}),
			OnProgress: func(p backup.Progress) {
				if p.Position.Time().Sub(now.Time()) > time.Minute {
					cancel()
				}
			},
		}))
		require.ErrorIs(t, ctx.Err(), context.Canceled)
	})
}

// Another goroutine or a timer would make a simulated run depend on the handler's speed.
func TestSimulatedClientLogsOnTheCallersGoroutine(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	var stacks []byte
	handler := funcHandler{slog.LevelDebug, func() { stacks = append(stacks, debug.Stack()...) }}
	db, _ := c.client("logging", app.WithLogger(slog.New(handler)))
	c.must(func(ctx context.Context) error { return put(ctx, db, "k", "v") })
	require.Contains(t, string(stacks), "app.(*Client).Update")
}

// The records are counted when Run returns, since a program may exit then.
func TestBackupLosesNoRecordAtASlowLog(t *testing.T) {
	t.Parallel()
	logged := func(delay time.Duration) (records int64) {
		synctest.Test(t, func(t *testing.T) {
			db, _ := openWall(t, sim.Config{})
			dir := t.TempDir()
			run := func(log *slog.Logger) {
				ctx, cancel := context.WithTimeout(t.Context(), 35*time.Second)
				defer cancel()
				opts := backup.Options{Range: app.PrefixRange(b("k")), Every: 5 * time.Second, Logger: log}
				require.NoError(t, backup.Run(ctx, db, dir, opts))
			}
			run(nil)
			segments, err := filepath.Glob(filepath.Join(dir, "changes-*"))
			require.NoError(t, err)
			for _, name := range segments[:3] {
				require.NoError(t, os.Truncate(name, 5))
			}
			var written atomic.Int64
			run(slog.New(funcHandler{slog.LevelInfo, func() {
				time.Sleep(delay)
				written.Add(1)
			}}))
			records = written.Load()
		})
		return records
	}
	quick := logged(0)
	require.Greater(t, quick, int64(3))
	require.Equal(t, quick, logged(300*time.Millisecond))
}

func TestBackupStopsInTenSecondsDespiteABlockedLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, _ := openWall(t, sim.Config{})
		fullPipe := make(chan struct{})
		defer close(fullPipe)
		store := &failingStore{hangs: true}
		time.AfterFunc(20*time.Second, func() { store.isDown.Store(true) })
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		require.NoError(t, backup.Run(ctx, db, t.TempDir(), backup.Options{
			Range: app.PrefixRange(b("job/")), Logger: slog.New(funcHandler{handle: func() { <-fullPipe }}),
			Copy: &backup.CopyOptions{Store: store},
		}))
		stopped, _ := ctx.Deadline()
		require.Greater(t, time.Since(stopped), 9*time.Second)
		require.Less(t, time.Since(stopped), 10*time.Second)
	})
}

func TestCloseWaitsForQueuedLogRecords(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		delay, timeout, wait time.Duration
		written              int64
	}{
		"slow handler":    {300 * time.Millisecond, time.Minute, 650 * time.Millisecond, 3},
		"blocked handler": {time.Hour, time.Minute, 2 * time.Second, 0},
		"short deadline":  {time.Hour, time.Second, time.Second, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var written atomic.Int64
			db, _, err := embed.Open(sim.Config{}, app.WithLogger(slog.New(funcHandler{slog.LevelError, func() {
				time.Sleep(c.delay)
				written.Add(1)
			}})))
			require.NoError(t, err)
			for range 3 {
				app.AccessOf(db.SnapshotAt(0)).Logger().Error("m")
			}
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			began := time.Now()
			require.NoError(t, db.Close(ctx), name)
			require.Equal(t, c.wait, time.Since(began), name)
			require.Equal(t, c.written, written.Load(), name)
			time.Sleep(3 * c.delay) // the handler gets the remaining records
			synctest.Wait()
			require.EqualValues(t, 3, written.Load(), name)
		})
	}
}

func TestFailedOpenWaitsForQueuedLogRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var written atomic.Int64
		slow := slog.New(funcHandler{slog.LevelInfo, func() {
			time.Sleep(300 * time.Millisecond)
			written.Add(1)
		}})
		_, err := app.Open(t.Context(), func(_ context.Context, c app.Connection) (app.Ports, error) {
			for range 3 {
				c.Logger.Warn("PD does not answer")
			}
			return app.Ports{}, os.ErrDeadlineExceeded
		}, app.WithLogger(slow))
		require.ErrorIs(t, err, app.ErrUnavailable)
		require.EqualValues(t, 3, written.Load())
	})
}

// Package fmt iterates over the maps in a struct without their mutex, and a concurrent write then ends the process.
func TestPrintingAHandleReadsNoMap(t *testing.T) {
	t.Parallel()
	runOnWall(t, sim.Config{}, func(t *testing.T, _ *sim.Wall, db *app.Client) {
		tx, err := beginAndLock(t.Context(), db, "k")
		require.NoError(t, err)
		held, err := lease.Acquire(t.Context(), db, b("leader"))
		require.NoError(t, err)
		s := db.SnapshotAt(tx.StartTS(), app.CacheReads())
		hold, err := s.Hold(t.Context())
		require.NoError(t, err)
		for _, handle := range []any{
			db, tx, held, s, hold, db.Raw(), db.Admin(), tx.Savepoint(), query.NewDirect(db), query.NewResultCache(1 << 10),
		} {
			var out strings.Builder
			fmt.Fprintf(&out, "%v %+[1]v %#[1]v", handle)
			slog.New(slog.NewTextHandler(&out, nil)).Info("m", "handle", handle)
			slog.New(slog.NewJSONHandler(&out, nil)).Info("m", "handle", handle)
			require.NotContains(t, out.String(), "map[", "%T", handle)
		}
		require.NoError(t, held.Release(t.Context()))
		require.NoError(t, tx.Rollback(t.Context()))
	})
}
