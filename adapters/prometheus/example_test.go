package prometheus_test

import (
	"context"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tikvx/tikvx"
	tikvxmetrics "github.com/tikvx/tikvx/adapters/prometheus"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
)

// Metrics is installed as a client hook and registered as a collector.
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
	registry := prometheus.NewRegistry()

	metrics := tikvxmetrics.New()
	registry.MustRegister(metrics)
	db, err := tikvx.Open(ctx, pd, tikvx.WithHooks(metrics))
	if err != nil {
		panic(err)
	}
	defer db.Close(ctx)
	stop := metrics.Watch(db)
	defer stop()

	err = db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte("k"), []byte("v")) })
	if err != nil {
		panic(err)
	}
	families, err := registry.Gather()
	if err != nil {
		panic(err)
	}
	for _, family := range families {
		if name := family.GetName(); name == "tikvx_commits_total" || name == "tikvx_committed_bytes_total" {
			fmt.Println(name, family.GetMetric()[0].GetCounter().GetValue())
		}
	}
	// Output:
	// tikvx_commits_total 1
	// tikvx_committed_bytes_total 2
}
