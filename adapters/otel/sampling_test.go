package otel_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/tikvx/tikvx/adapters/otel"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// withAttribute samples the spans that start with an attribute.
type withAttribute attribute.Key

func (k withAttribute) Description() string { return string(k) }

func (k withAttribute) ShouldSample(p sdk.SamplingParameters) (r sdk.SamplingResult) {
	if set := attribute.NewSet(p.Attributes...); set.HasValue(attribute.Key(k)) {
		r.Decision = sdk.RecordAndSample
	}
	return r
}

func TestSamplerSeesAttributes(t *testing.T) {
	for key, want := range map[withAttribute]string{
		"db.system.name": "tikvx update", "db.operation.name": "tikvx update", "server.address": "tikv Get",
	} {
		var names []string
		for _, span := range traceFailingUpdate(t, key) {
			names = append(names, span.Name())
		}
		require.Contains(t, names, want, key)
	}
}

func TestOnlyFailedSpansHaveAnErrorType(t *testing.T) {
	types := map[string]string{}
	for _, span := range traceFailingUpdate(t, sdk.AlwaysSample()) {
		set := attribute.NewSet(span.Attributes()...)
		value, ok := set.Value("error.type")
		require.Equal(t, span.Status().Code == codes.Error, ok, span.Name())
		if ok {
			types[span.Name()] = value.AsString()
		}
	}
	require.Equal(t, map[string]string{"tikv Get": ports.FaultServerIsBusy.Text(), "tikvx update": "_OTHER"}, types)
}

// traceFailingUpdate returns the spans of a transaction whose first request is rejected, and whose function fails.
func traceFailingUpdate(t *testing.T, sampler sdk.Sampler) []sdk.ReadOnlySpan {
	spans := tracetest.NewSpanRecorder()
	provider := sdk.NewTracerProvider(sdk.WithSpanProcessor(spans), sdk.WithSampler(sampler))
	db, wall, err := embed.Open(sim.Config{}, app.WithHooks(otel.New(provider)))
	require.NoError(t, err)
	defer db.Close(context.Background())
	wall.Do(func(w *sim.World) {
		var remove func()
		remove = w.Intercept(ports.VerbGet, func(x *sim.Exchange) {
			remove()
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy})
		})
	})
	require.Error(t, db.Update(t.Context(), func(ctx context.Context, tx *app.Txn) error {
		_, err := tx.Get(ctx, []byte("k"))
		require.ErrorIs(t, err, app.ErrNotFound)
		return errors.New("out of stock")
	}))
	return spans.Ended()
}
