package scenarios_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// Every store returns the same region error until the deadline. The call's error and the debug log name it.
func TestPersistentRegionErrorIsReportedAtTheDeadline(t *testing.T) {
	t.Parallel()
	for _, kind := range []ports.FaultKind{ports.FaultNotLeader, ports.FaultStaleCommand} {
		c := newCluster(t)
		var log strings.Builder
		logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		db, _ := c.client("reader", app.WithLogger(logger), app.WithDefaultTimeout(time.Second))
		c.w.Intercept(ports.VerbGet, func(x *sim.Exchange) { x.AnswerRegionError(ports.RegionFault{Kind: kind}) })
		var err error
		took := c.do(func(context.Context) { _, err = db.Get(context.Background(), b("a")) })
		require.Equal(t, time.Second, took)
		require.ErrorIs(t, err, app.ErrUnavailable)
		var e *app.Error
		require.ErrorAs(t, err, &e)
		require.Greater(t, e.Attempts, 3)
		require.Equal(t, kind, e.Last[0].Fault)
		require.Contains(t, log.String(), (&ports.Attempt{Fault: kind}).Failure())
	}
}
