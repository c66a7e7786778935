package main

import (
	"context"
	"path/filepath"

	"github.com/tikvx/tikvx/tests/cluster/rig"
)

// simulatorName describes the server of the benchmarks that unistore cannot run.
const simulatorName = "the simulator (`tikvx serve`)"

// buildSimulator builds the command tikvx, and returns its path.
func buildSimulator(ctx context.Context, root string) (string, error) {
	server := filepath.Join(root, "out", "bench-tikvx")
	return server, rig.BuildProgram(ctx, root, server, "./cmd/tikvx")
}

// startSimulator starts a new simulated cluster, and returns PD's address.
func startSimulator(ctx context.Context, server string) (pd string, stop func(), _ error) {
	cluster, err := rig.StartProgram(ctx, server, "serve", "--listen", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	if pd, err = cluster.Line(); err != nil {
		cluster.Kill()
		return "", nil, err
	}
	return pd, cluster.Kill, nil
}
