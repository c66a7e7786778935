package main

import (
	"context"
	"fmt"
	"os"
)

// coprocess names the benchmark of a plan that runs on 100 regions.
const coprocess = "coprocess-100"

// compareCoprocess measures one query at a time, in new processes. It runs after the other operations, so that its
// regions do not affect them. unistore does not split on request, so the simulator runs its toy plan instead.
func compareCoprocess(ctx context.Context, root string, list []executable, on target, o options) (row, error) {
	args := []string{"-pd", on.pd}
	if !on.isTiKV {
		fmt.Fprintf(os.Stderr, "bench: %s runs on %s\n", coprocess, simulatorName)
		server, err := buildSimulator(ctx, root)
		if err != nil {
			return row{}, err
		}
		pd, stop, err := startSimulator(ctx, server)
		if err != nil {
			return row{}, err
		}
		defer stop()
		args = []string{"-pd", pd, "-simulated"}
	}
	programs, stop, err := startAndLoad(ctx, list[:2], "table", args...)
	if err != nil {
		return row{}, err
	}
	defer stop()
	return measureRow(programs, coprocess, 1, o)
}
