package main

import (
	"context"
	"os"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/conform"
)

// onUnistore runs every script on one unistore with a PD.
func onUnistore(
	ctx context.Context, root string, lacking *conform.Script, scripts map[string][]*conform.Script,
) (*score, error) {
	servers, err := rig.Choose(ctx, root, "", "")
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "conform")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // the system empties it, too
	cluster, err := rig.Start(ctx, servers, dir, rig.Config{Stores: 1})
	if err != nil {
		return nil, err
	}
	defer cluster.Close()
	target, end, err := connect(ctx, "unistore", cluster.PD.Address, cluster.Stores[0].Address, key.Txn)
	if err != nil {
		return nil, err
	}
	defer end()
	s := newScore(target.Name)
	missing := s.probe(lacking, target)
	for _, folder := range folders {
		for _, script := range scripts[folder] {
			s.add(script.Play(target, missing))
		}
	}
	return s, nil
}

// connect returns a target for the cluster's only store, and a function that closes its connections.
func connect(ctx context.Context, name, pdAddress, store string, mode key.Mode) (*conform.Target, func(), error) {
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
		Name: name, Network: network, Placement: placement, Timers: ticks, Wait: receive, Codec: key.Codec{Mode: mode},
	}, end, nil
}

func receive(answer <-chan ports.Event) ports.Event { return <-answer }
