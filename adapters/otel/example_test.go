package otel_test

import (
	"context"
	"fmt"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/tikvx/tikvx"
	tikvxotel "github.com/tikvx/tikvx/adapters/otel"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
)

// Each call becomes a child span of the span in its context.
func Example() {
	world, err := sim.New(sim.Config{})
	if err != nil {
		panic(err)
	}
	cluster, err := serve.Start(world, serve.Config{})
	if err != nil {
		panic(err)
	}
	defer cluster.Close()
	ctx, pd := context.Background(), []string{cluster.PD()}
	spans := tracetest.NewSpanRecorder() // a real application would use an exporter
	provider := sdk.NewTracerProvider(sdk.WithSpanProcessor(spans))

	db, err := tikvx.Open(ctx, pd, tikvx.WithHooks(tikvxotel.New(provider)))
	if err != nil {
		panic(err)
	}
	defer db.Close(ctx)

	ctx, request := provider.Tracer("shop").Start(ctx, "checkout")
	err = db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte("k"), []byte("v")) })
	if err != nil {
		panic(err)
	}
	request.End()

	for _, outer := range spans.Started() {
		for _, inner := range spans.Started() {
			if inner.Parent().SpanID() == outer.SpanContext().SpanID() {
				fmt.Printf("%q contains %q\n", outer.Name(), inner.Name())
			}
		}
	}
	// Output:
	// "checkout" contains "tikvx update"
	// "tikvx update" contains "tikv Prewrite"
}
