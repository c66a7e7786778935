package main

import (
	"context"
	"path/filepath"
	"strconv"

	"github.com/tikvx/tikvx/tests/cluster/rig"
)

// onTiKVOrSimulator calls measure with the arguments that point a benchmark program at a cluster. The cluster is the
// target if that is a TiKV. Otherwise it is a new simulated cluster, because unistore has no raw keys or pipelined
// transactions, and does not split on request.
func onTiKVOrSimulator(ctx context.Context, root string, on target, measure func(args ...string) error) error {
	if on.isTiKV {
		return measure("-pd", on.pd)
	}
	return withSimulator(ctx, root, false, func(pd string) error { return measure("-pd", pd, "-simulated") })
}

// withSimulator starts a simulated cluster with tikvx serve, and calls measure with the address of its PD.
func withSimulator(ctx context.Context, root string, raw bool, measure func(pd string) error) error {
	server := filepath.Join(root, "out", "bench-tikvx")
	if err := rig.BuildProgram(ctx, root, server, "./cmd/tikvx"); err != nil {
		return err
	}
	cluster, err := rig.StartProgram(ctx, server, "serve", "--listen", "127.0.0.1:0", "--raw="+strconv.FormatBool(raw))
	if err != nil {
		return err
	}
	defer cluster.Kill()
	pd, err := cluster.Line()
	if err != nil {
		return err
	}
	return measure(pd)
}
