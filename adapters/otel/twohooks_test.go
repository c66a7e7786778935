package otel_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/otel"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
)

func open(t *testing.T, hooks ...tikvx.Hook) (db, other *tikvx.Client) {
	other, wall, err := embed.Open(sim.Config{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = other.Close(context.Background()) })
	db, err = embed.Client(wall, "app", tikvx.WithHooks(hooks...))
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close(context.Background()) })
	return db, other
}

// appSpanHook is an application hook that starts its own spans.
type appSpanHook struct{ tracer trace.Tracer }

type appSpanKey struct{}

func (h appSpanHook) OnCallStart(ctx context.Context, c tikvx.CallStart) context.Context {
	ctx, span := h.tracer.Start(ctx, "own "+c.Op)
	return context.WithValue(ctx, appSpanKey{}, span)
}

func (h appSpanHook) OnCallEnd(ctx context.Context, _ tikvx.CallEnd) {
	ctx.Value(appSpanKey{}).(trace.Span).End()
}

func TestAllSpansEndWithTwoTracingHooks(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	provider := sdk.NewTracerProvider(sdk.WithSpanProcessor(spans))
	db, _ := open(t, otel.New(provider), appSpanHook{provider.Tracer("own")})
	require.NoError(t, db.Ping(t.Context()))
	require.Len(t, spans.Ended(), len(spans.Started()))
}

type panickingSampler struct{ sdk.Sampler }

func (panickingSampler) ShouldSample(sdk.SamplingParameters) sdk.SamplingResult { panic("sampler") }

func TestPanickingTracerLeavesParentSpanOpen(t *testing.T) {
	db, _ := open(t, otel.New(sdk.NewTracerProvider(sdk.WithSampler(panickingSampler{sdk.AlwaysSample()}))))
	ctx, request := sdk.NewTracerProvider().Tracer("application").Start(t.Context(), "request")
	require.NoError(t, db.Ping(ctx))
	require.True(t, request.IsRecording(), "the hook has ended it")
}

// The commit event of an aborted transaction must not have the mode "nothing to commit".
func TestAbortedCommitIsNotReportedAsEmpty(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	db, other := open(t, otel.New(sdk.NewTracerProvider(sdk.WithSpanProcessor(spans))))
	put := func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte("k"), []byte("v")) }
	tx, err := db.Begin(t.Context())
	require.NoError(t, err)
	require.NoError(t, put(t.Context(), tx))
	require.NoError(t, other.Update(t.Context(), put))
	_, err = tx.Commit(t.Context())
	require.ErrorIs(t, err, tikvx.ErrConflict)
	for _, s := range spans.Ended() {
		for _, e := range s.Events() {
			require.NotContains(t, e.Attributes, attribute.String("tikvx.mode", "nothing to commit"))
		}
	}
}
