package otel_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/codes"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/otel"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
)

func TestCallAndRequestSpansAreNested(t *testing.T) {
	first, wall, err := embed.Open(sim.Config{})
	require.NoError(t, err)
	defer first.Close(context.Background())
	spans := tracetest.NewSpanRecorder()
	provider := sdk.NewTracerProvider(sdk.WithSpanProcessor(spans))
	db, err := embed.Client(wall, "app", tikvx.WithHooks(otel.New(provider)))
	require.NoError(t, err)
	defer db.Close(context.Background())

	ctx, request := provider.Tracer("test").Start(t.Context(), "request")
	require.NoError(t, db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		_, err := tx.Get(ctx, []byte("absent"))
		require.ErrorIs(t, err, tikvx.ErrNotFound)
		return tx.Put([]byte("k"), []byte("v"))
	}))
	_, err = db.SnapshotAt(7).Get(ctx, nil)
	require.ErrorIs(t, err, tikvx.ErrMisuse)
	request.End()

	parents, found := map[string]string{}, map[string]sdk.ReadOnlySpan{}
	for _, s := range spans.Ended() {
		for _, p := range spans.Ended() {
			if p.SpanContext().SpanID() == s.Parent().SpanID() {
				parents[s.Name()] = p.Name()
			}
		}
		if s.Status().Code == codes.Error {
			found["failed"] = s
		}
		found[s.Name()] = s
	}
	require.Equal(t, map[string]string{
		"tikvx update": "request", "tikvx get": "request", // the parent of the last Get call
		"tikv Get": "tikvx get", "tikv Prewrite": "tikvx update", "tikv Commit": "tikvx update",
	}, parents)
	require.Contains(t, found["failed"].Status().Description, "misuse")
	require.Equal(t, "commit", found["tikvx update"].Events()[0].Name)
}
