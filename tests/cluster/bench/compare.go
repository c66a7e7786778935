package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/tikvx/tikvx/tests/cluster/rig"
)

// operations lists the benchmarked operations and the numbers of concurrent calls for each.
var operations = []struct {
	name          string
	concurrencies []int
}{
	{"snapshot-get", []int{1, 32, 256}},
	{"txn-get", []int{1, 32, 256}},
	{"txn-put", []int{1, 32, 256}},
	{"txn-put-fast", []int{1, 32, 256}},
	{"lock", []int{32}},
	{"batchget-100", []int{1, 32, 256}},
	{"scan-10000", []int{1, 8}},
}

// limitOperations lists the operations that the minimal loop in tests/peer/limit supports.
var limitOperations = []string{"snapshot-get", "txn-get", "txn-put-fast"}

func compare(ctx context.Context, o options) error {
	if err := o.check(); err != nil {
		return err
	}
	root, err := rig.Root()
	if err != nil {
		return err
	}
	fmt.Fprintln(os.Stderr, "bench: building programs")
	return withTarget(ctx, root, o, func(on target) error {
		programs, err := buildPrograms(ctx, root)
		if err != nil {
			return err
		}
		if slices.Equal(o.only, []string{pipelined}) {
			return comparePipelined(ctx, root, programs, on, o)
		}
		rows, err := compareOperations(ctx, programs, on, o)
		if err != nil {
			return err
		}
		if o.wants(coprocess) {
			r, err := compareCoprocess(ctx, root, programs, on, o)
			if err != nil {
				return err
			}
			if rows = append(rows, r); !on.isTiKV {
				on.name += "; " + coprocess + " on " + simulatorName
			}
		}
		printTable(os.Stdout, rows)
		fmt.Printf("\nOn %s. Medians of %d rounds of %g s; %s.\n\n", on.name, o.rounds, o.seconds, machine())
		printRatios(os.Stdout, rows)
		if o.wants(pipelined) {
			err = comparePipelined(ctx, root, programs, on, o)
		}
		printSummary(os.Stdout, rows)
		return err
	})
}

// compareOperations loads the data and measures the selected ones of [operations].
func compareOperations(ctx context.Context, list []executable, on target, o options) ([]row, error) {
	programs, stop, err := startAndLoad(ctx, list, "load", "-pd", on.pd)
	if err != nil {
		return nil, err
	}
	defer stop()
	return measureAll(programs, o)
}

// startAndLoad starts programs, and sends the command load to the first.
func startAndLoad(
	ctx context.Context, list []executable, load string, args ...string,
) (_ []*program, stop func(), _ error) {
	var programs []*program
	stop = func() {
		for _, p := range programs {
			p.stop()
		}
	}
	for _, b := range list {
		p, err := start(ctx, b.name, b.binary, args...)
		if err != nil {
			stop()
			return nil, nil, err
		}
		programs = append(programs, p)
	}
	if err := programs[0].command(load, new(map[string]int)); err != nil {
		stop()
		return nil, nil, err
	}
	return programs, stop, nil
}

// executable is a built benchmark program.
type executable struct{ name, binary string }

// buildPrograms builds the programs for tikvx, client-go and the minimal loop, in this order.
func buildPrograms(ctx context.Context, root string) ([]executable, error) {
	out := filepath.Join(root, "out")
	builds := []struct{ name, dir, pkg string }{
		{"ours", filepath.Join(root, "tests", "cluster"), "./ours"},
		{"client-go", filepath.Join(root, "tests", "peer"), "./bench"},
		{"limit", filepath.Join(root, "tests", "peer"), "./limit"},
	}
	var programs []executable
	for _, b := range builds {
		binary := filepath.Join(out, "bench-"+b.name)
		if err := rig.BuildProgram(ctx, b.dir, binary, b.pkg); err != nil {
			return nil, err
		}
		programs = append(programs, executable{b.name, binary})
	}
	return programs, nil
}

func measureAll(programs []*program, o options) ([]row, error) {
	var rows []row
	for _, compared := range operations {
		if !o.wants(compared.name) {
			continue
		}
		for _, concurrency := range compared.concurrencies {
			r, err := measureRow(programs, compared.name, concurrency, o)
			if err != nil {
				return nil, err
			}
			rows = append(rows, r)
		}
	}
	return rows, nil
}

// measureRow measures one operation in interleaved rounds. The programs are in the order of [buildPrograms].
func measureRow(programs []*program, operation string, concurrency int, o options) (row, error) {
	var measured [3][]metrics
	fmt.Fprintf(os.Stderr, "bench: %s@%d\n", operation, concurrency)
	for range o.rounds {
		for i, p := range programs {
			if p.name == "limit" && !slices.Contains(limitOperations, operation) {
				continue
			}
			f, err := p.run(operation, concurrency, o.seconds)
			if err != nil {
				return row{}, err
			}
			measured[i] = append(measured[i], f)
		}
	}
	return row{
		operation: operation, concurrency: concurrency,
		ours: medians(measured[0]), peer: medians(measured[1]), limit: medians(measured[2]),
	}, nil
}
