package otel_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/otel"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
)

func TestSpanHasTheWaitForPD(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spans := tracetest.NewSpanRecorder()
		provider := sdk.NewTracerProvider(sdk.WithSpanProcessor(spans))
		db, wall, err := embed.Open(sim.Config{}, tikvx.WithHooks(otel.New(provider)))
		require.NoError(t, err)
		defer db.Close(context.Background())
		wall.Do(func(w *sim.World) { w.DelayPD("", 100*time.Millisecond) })
		_, err = db.Timestamp(t.Context())
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(30*time.Millisecond, cancel)
		_, err = db.Timestamp(ctx)
		require.ErrorIs(t, err, context.Canceled)

		ended := spans.Ended()
		require.Len(t, ended, 2)
		for i, want := range []int64{100_000, 30_000} {
			attributes := attribute.NewSet(ended[i].Attributes()...)
			waited, _ := attributes.Value("tikvx.pd_wait_us")
			require.InDelta(t, want, waited.AsInt64(), 5000)
		}
		require.Empty(t, ended[0].Events())
		require.Len(t, ended[1].Events(), 1)
		require.Contains(t, ended[1].Events()[0].Attributes, attribute.String("tikvx.reason", "abandoned"))
	})
}
