package main

import (
	"context"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/conform"
)

// connect returns a target for the cluster's only store, and a function that closes its connections. raw selects
// RawKV.
func connect(ctx context.Context, pdAddress, store string, raw bool) (*conform.Target, func(), error) {
	mode := key.Txn
	if raw {
		mode = key.Raw
	}
	ticks := clock.New()
	placement, err := pd.Open(ctx, pd.Config{Endpoints: []string{pdAddress}, Clock: ticks})
	if err != nil {
		ticks.Close()
		return nil, nil, err
	}
	network, err := newUnaryNetwork(store, placement.ClusterID(), ticks)
	if err != nil {
		placement.Close()
		ticks.Close()
		return nil, nil, err
	}
	end := func() { network.close(); placement.Close(); ticks.Close() }
	return &conform.Target{
		Name: "tikv", Network: network, Placement: placement, Timers: ticks, Wait: receive, Codec: key.Codec{Mode: mode},
	}, end, nil
}

func receive(answer <-chan ports.Event) ports.Event { return <-answer }
