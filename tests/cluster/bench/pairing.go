package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
)

// pairing is an operation whose baseline is another operation of tikvx, because client-go has no counterpart.
type pairing struct {
	operation, baseline string
	callers             callers
	concurrency         int
	// budget is the target for the operation's throughput, as a multiple of the baseline's.
	budget float64
	text   string
}

var pairings = []pairing{
	{"serializable", "read-4-put", workers, 32, 0.75, "reads four keys and writes a fifth. Of TwoPhaseOnly alone"},
	{"batch", "update-existing", service, 256, 0.95, "reads and writes two keys that no other call uses. Of Update"},
	{"batch-zipf", "update-zipf", service, 256, 4, "transfers among 1,000 accounts, with Zipf's law. Of Update"},
	{"table-update", "keys-update", service, 256, 0.85, "changes a record, with a cached catalog. Of its key by hand"},
	{"table-page", "keys-page", service, 256, 0.9, "reads 20 records by an index. Of their keys by hand"},
}

// pairingOf returns the pairing of an operation, or nil.
func pairingOf(operation string) *pairing {
	if i := slices.IndexFunc(pairings, func(p pairing) bool { return p.operation == operation }); i >= 0 {
		return &pairings[i]
	}
	return nil
}

// compare measures the operation and its baseline in interleaved rounds of one new process.
func (p pairing) compare(ctx context.Context, ours executable, on target, o options) (row, error) {
	programs, stop, err := startAndLoad(ctx, []executable{ours}, "load", "-pd", on.pd)
	if err != nil {
		return row{}, err
	}
	defer stop()
	r := row{operation: p.operation, callers: p.callers, concurrency: p.concurrency}
	fmt.Fprintln(os.Stderr, "bench:", r.name())
	var measured [2][]metrics
	for range o.rounds {
		for i, name := range []string{p.operation, p.baseline} {
			f, err := programs[0].run(name, p.callers, p.concurrency, o.seconds)
			if err != nil {
				return row{}, err
			}
			measured[i] = append(measured[i], f)
		}
	}
	r.summarize(measured[0], measured[1])
	return r, nil
}

// printPairings prints the ratios of the rows that have a pairing.
func printPairings(w io.Writer, rows []row) {
	for _, r := range rows {
		if p := pairingOf(r.operation); p != nil {
			fmt.Fprintf(w, "%s %s: throughput %s, median latency %.2f, CPU %.2f; target %s.\n\n",
				r.name(), p.text, r.gain(), r.ours.P50/r.peer.P50, r.ours.CPU/r.peer.CPU, verdict(r))
		}
	}
}
