package main

import "context"

// coprocess names the benchmark of a plan that runs on 100 regions.
const coprocess = "coprocess-100"

// compareCoprocess measures one query at a time, in new processes. It runs after the other operations, so that its
// regions do not affect them.
func compareCoprocess(ctx context.Context, root string, list []executable, on target, o options) (r row, _ error) {
	err := onTiKVOrSimulator(ctx, root, on, func(args ...string) error {
		programs, stop, err := startAndLoad(ctx, list[:2], "table", args...)
		if err != nil {
			return err
		}
		defer stop()
		r, err = measureRow(programs, coprocess, workers, 1, o)
		return err
	})
	return r, err
}
