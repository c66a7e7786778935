package otel_test

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/otel"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
)

// The cluster is served over gRPC, so the work of the store passes through TiKV's protocol.
func TestSpansNameTheServerTheKeyspaceAndTheWork(t *testing.T) {
	world, err := sim.New(sim.Config{Stores: 1, StoreTimes: true, Keyspaces: []ports.Keyspace{{ID: 7, Name: "shop"}}})
	require.NoError(t, err)
	cluster, err := serve.Start(world, serve.Config{})
	require.NoError(t, err)
	defer cluster.Close()
	spans := tracetest.NewSpanRecorder()
	db, err := tikvx.Open(t.Context(), []string{cluster.PD()}, tikvx.WithKeyspace("shop"),
		tikvx.WithHooks(otel.New(sdk.NewTracerProvider(sdk.WithSpanProcessor(spans)))))
	require.NoError(t, err)
	defer db.Close(context.Background())
	require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put([]byte("k"), []byte("v"))
	}))

	attributes := map[string]map[string]string{}
	for _, span := range spans.Ended() {
		attributes[span.Name()] = map[string]string{}
		for _, a := range span.Attributes() {
			attributes[span.Name()][string(a.Key)] = a.Value.String()
		}
	}
	call, request := attributes["tikvx update"], attributes["tikv Prewrite"]
	require.Equal(t, "shop", call["db.namespace"])
	require.Equal(t, "tikv", call["db.system.name"])
	require.Equal(t, "shop", request["db.namespace"])
	stores, err := db.Admin().Stores(t.Context())
	require.NoError(t, err)
	require.Equal(t, stores[0].Address, net.JoinHostPort(request["server.address"], request["server.port"]))
	require.Equal(t, "1", request["tikv.versions_visited"])
	require.Contains(t, request, "tikv.replicate_us")
	require.NotContains(t, request, "tikv.blocks_read")
}
