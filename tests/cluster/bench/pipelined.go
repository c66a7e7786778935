package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/tikvx/tikvx/tests/support/workload/measure"
)

// pipelined names the benchmark of one pipelined transaction, from its beginning until its commit returns.
const pipelined = "pipelined"

// comparePipelined measures one transaction for each round and client, in a new process and with keys that nothing has
// written yet. unistore does not support pipelined transactions, so the simulator stands in for it.
func comparePipelined(ctx context.Context, root string, programs []executable, on target, o options) (row, error) {
	keys := max(int(o.mib*(1<<20))/measure.ValueSize, 1)
	var measured [2][]metrics
	for round := range o.rounds {
		for i, p := range programs[:2] {
			err := onTiKVOrSimulator(ctx, root, on, func(args ...string) error {
				f, err := writeOnce(ctx, p, keys, args)
				measured[i] = append(measured[i], f)
				fmt.Fprintf(os.Stderr, "bench: %s round %d of %d: %s %.1f s\n", pipelined, round+1, o.rounds, p.name, f.P50/1e6)
				return err
			})
			if err != nil {
				return row{}, fmt.Errorf("%s, round %d: %w", pipelined, round+1, err)
			}
		}
	}
	return row{operation: pipelined, concurrency: 1, ours: medians(measured[0]), peer: medians(measured[1])}, nil
}

// writeOnce runs one large transaction in a new process.
func writeOnce(ctx context.Context, b executable, keys int, args []string) (f metrics, _ error) {
	p, err := start(ctx, b.name, b.binary, args...)
	if err != nil {
		return f, err
	}
	defer p.stop()
	err = p.command(fmt.Sprintf("large %d %d", time.Now().UnixMilli(), keys), &f)
	return f, err
}
