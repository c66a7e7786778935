package main

import (
	"context"
	"fmt"
	"io"
	"os"
)

const (
	// serializable names the benchmark of a serializable transaction that reads four keys and writes a fifth. client-go
	// has no such isolation, so the baseline is twoPhases: the same transaction with TwoPhaseOnly instead.
	serializable, twoPhases = "serializable", "read-4-put"
	serializableInFlight    = 32
	// serializableBudget is the target for the throughput of serializable, as a fraction of that of twoPhases.
	serializableBudget = 0.75
)

// compareSerializable measures the operations serializable and twoPhases in interleaved rounds of one new process. The
// row's peer is twoPhases.
func compareSerializable(ctx context.Context, ours executable, on target, o options) (row, error) {
	programs, stop, err := startAndLoad(ctx, []executable{ours}, "load", "-pd", on.pd)
	if err != nil {
		return row{}, err
	}
	defer stop()
	fmt.Fprintf(os.Stderr, "bench: %s@%d\n", serializable, serializableInFlight)
	var measured [2][]metrics
	for range o.rounds {
		for i, name := range []string{serializable, twoPhases} {
			f, err := programs[0].run(name, workers, serializableInFlight, o.seconds)
			if err != nil {
				return row{}, err
			}
			measured[i] = append(measured[i], f)
		}
	}
	return row{
		operation: serializable, concurrency: serializableInFlight, ours: medians(measured[0]), peer: medians(measured[1]),
	}, nil
}

// printSerializable prints the ratios of the row of [compareSerializable].
func printSerializable(w io.Writer, r row) {
	fmt.Fprintf(w, "%s reads four keys and writes a fifth. Of TwoPhaseOnly alone: throughput %.2f, median latency %.2f, "+
		"CPU %.2f; target %s.\n\n", r.name(), r.ours.Throughput/r.peer.Throughput, r.ours.P50/r.peer.P50,
		r.ours.CPU/r.peer.CPU, verdict(r))
}
