package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/tikvx/tikvx/tests/workload/measure"
)

// pipelined names the benchmark of a transaction that exceeds the client's buffer. It measures memory use and duration.
const pipelined = "pipelined"

// comparePipelined measures one pipelined transaction per round and client, each in a new process. On a shared cluster
// all transactions write the same keys, so each transaction meets the locks left by the previous transaction. unistore
// does not support pipelined transactions, so with unistore each transaction runs on a new simulated cluster (tikvx
// serve) instead.
func comparePipelined(ctx context.Context, root string, programs []executable, on target, o options) error {
	server := ""
	if !on.isTiKV {
		binary, err := buildSimulator(ctx, root)
		if err != nil {
			return err
		}
		server, on.name = binary, simulatorName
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

// writeOnce runs one large transaction in a new process. It uses a new simulated cluster if server is set, and
// otherwise the cluster at pd.
func writeOnce(ctx context.Context, b executable, server, pd string, keys int) (measure.Single, error) {
	var s measure.Single
	if server != "" {
		address, stop, err := startSimulator(ctx, server)
		if err != nil {
			return s, err
		}
		defer stop()
		pd = address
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
			medianOfRounds(rounds, func(s measure.Single) float64 { return s.Seconds }), rounds[0].Seconds,
			medianOfRounds(rounds, func(s measure.Single) float64 { return s.CPU }),
			medianOfRounds(rounds, func(s measure.Single) float64 { return float64(s.Peak) / (1 << 20) }))
	}
	line("tikvx", measure.LargeBuffer>>20, ours)
	line("client-go", 16, peer)
	fmt.Fprintln(w)
}

// medianOfRounds returns the median of one metric.
func medianOfRounds(rounds []measure.Single, of func(measure.Single) float64) float64 {
	var values []float64
	for _, s := range rounds {
		values = append(values, of(s))
	}
	slices.Sort(values)
	return values[len(values)/2]
}
