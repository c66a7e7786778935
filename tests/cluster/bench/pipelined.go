package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/workload/measure"
)

// pipelined is the comparison of transactions that are larger than the buffer of their client. What counts is the
// memory that it needs, and the time.
const pipelined = "pipelined"

// comparePipelined measures one transaction in each new process of both clients. On a cluster all write the same keys,
// so that each meets the locks that the one before has left. unistore does not serve such transactions: in its place
// each runs on a new simulated cluster (tikvx serve).
func comparePipelined(ctx context.Context, root string, programs []built, on target, o options) error {
	server := ""
	if !on.pipelines {
		server, on.name = filepath.Join(root, "out", "bench-tikvx"), "the simulator (`tikvx serve`)"
		if err := rig.BuildProgram(ctx, root, server, "./cmd/tikvx"); err != nil {
			return err
		}
	}
	keys := max(int(o.mib*(1<<20))/measure.ValueSize, 1)
	measured := make([][]measure.Single, 2)
	for round := range o.rounds {
		for i, p := range programs[:2] {
			s, err := writeOnce(ctx, p, server, on.pd, keys)
			if err != nil {
				return fmt.Errorf("%s, round %d: %w", pipelined, round+1, err)
			}
			fmt.Fprintf(os.Stderr, "bench: %s round %d of %d: %s %.1f s\n", pipelined, round+1, o.rounds, p.name, s.Seconds)
			measured[i] = append(measured[i], s)
		}
	}
	fmt.Printf("A pipelined transaction of %g MiB on %s. Medians of %d rounds; %s.\n\n", o.mib, on.name, o.rounds,
		machine())
	printPipelined(os.Stdout, measured[0], measured[1])
	return nil
}

// writeOnce lets a new process write a large transaction to a new simulated cluster, or to the one at pd.
func writeOnce(ctx context.Context, b built, server, pd string, keys int) (measure.Single, error) {
	var s measure.Single
	if server != "" {
		cluster, err := rig.StartProgram(ctx, server, "serve", "--listen", "127.0.0.1:0")
		if err != nil {
			return s, err
		}
		defer cluster.Kill()
		if pd, err = cluster.Line(); err != nil {
			return s, err
		}
	}
	args := []string{"-pd", pd}
	if server != "" && b.name == "client-go" {
		args = append(args, "-simulated")
	}
	p, err := start(ctx, b.name, b.binary, args...)
	if err != nil {
		return s, err
	}
	defer p.stop()
	err = p.command(fmt.Sprint("large ", keys), &s)
	return s, err
}

// printPipelined prints a table for docs/performance.md.
func printPipelined(w io.Writer, ours, peer []measure.Single) {
	fmt.Fprintln(w, "| | buffer | time | time of the first round | CPU | peak memory |\n|---|---|---|---|---|---|")
	line := func(name string, buffer int, rounds []measure.Single) {
		fmt.Fprintf(w, "| %s | %d MiB | %.1f s | %.1f s | %.2f s | %.0f MiB |\n", name, buffer,
			middle(rounds, func(s measure.Single) float64 { return s.Seconds }), rounds[0].Seconds,
			middle(rounds, func(s measure.Single) float64 { return s.CPU }),
			middle(rounds, func(s measure.Single) float64 { return float64(s.Peak) / (1 << 20) }))
	}
	line("tikvx", measure.LargeBuffer>>20, ours)
	line("client-go", 16, peer)
	fmt.Fprintln(w)
}

// middle returns the median of one figure.
func middle(rounds []measure.Single, of func(measure.Single) float64) float64 {
	var values []float64
	for _, s := range rounds {
		values = append(values, of(s))
	}
	slices.Sort(values)
	return values[len(values)/2]
}
