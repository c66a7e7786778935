package client_test

import (
	"context"
	"log/slog"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/backup"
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
			for range 60 {
				time.Sleep(5 * time.Second)
				require.NoError(t, put(t.Context(), db, "k", "v"))
			}
			require.NotZero(t, db.Health().DroppedLogRecords)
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
