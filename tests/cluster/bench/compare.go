package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/tikvx/tikvx/tests/cluster/rig"
)

type options struct {
	rounds  int
	seconds float64
	pd      string
	only    string
}

// operations are what is compared, and how many calls are in flight.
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

// limitOf are the operations that the hand-written loop knows.
var limitOf = []string{"snapshot-get", "txn-get", "txn-put-fast"}

func compare(ctx context.Context, o options) error {
	root, err := rig.Root()
	if err != nil {
		return err
	}
	if o.only != pipelined {
		if err := compareOperations(ctx, root, o); err != nil {
			return err
		}
	}
	if o.only != "" && o.only != pipelined {
		return nil
	}
	return comparePipelined(ctx, root, o)
}

// compareOperations measures the operations of which many are done at the same time.
func compareOperations(ctx context.Context, root string, o options) error {
	if o.pd == "" {
		fmt.Fprintln(os.Stderr, "bench: building servers …")
		binaries, err := rig.FromEnvironment(ctx, root)
		if err != nil {
			return err
		}
		dir, err := os.MkdirTemp("", "tikvx-bench-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir) //nolint:errcheck // a temporary directory
		cluster, err := rig.Start(ctx, binaries, dir, rig.Config{Stores: 1})
		if err != nil {
			return err
		}
		defer cluster.Close()
		o.pd = cluster.Endpoint
	}
	programs, err := startPrograms(ctx, root, o.pd)
	if err != nil {
		return err
	}
	defer func() {
		for _, p := range programs {
			p.stop()
		}
	}()
	var loaded map[string]int
	if err := programs[0].command("load", &loaded); err != nil {
		return err
	}
	rows, err := measureAll(programs, o)
	if err != nil {
		return err
	}
	printTable(os.Stdout, rows)
	printRatios(os.Stdout, rows)
	return nil
}

// built is one of the programs.
type built struct{ name, binary string }

// buildPrograms builds ours, the peer and the limit, in this order.
func buildPrograms(ctx context.Context, root string) ([]built, error) {
	out := filepath.Join(root, "out")
	builds := []struct{ name, dir, pkg string }{
		{"ours", filepath.Join(root, "tests", "cluster"), "./ours"},
		{"client-go", filepath.Join(root, "tests", "peer"), "./bench"},
		{"limit", filepath.Join(root, "tests", "peer"), "./limit"},
	}
	var programs []built
	for _, b := range builds {
		binary := filepath.Join(out, "bench-"+b.name)
		if err := rig.BuildProgram(ctx, b.dir, binary, b.pkg); err != nil {
			return nil, err
		}
		programs = append(programs, built{b.name, binary})
	}
	return programs, nil
}

// startPrograms starts the programs.
func startPrograms(ctx context.Context, root, pd string) ([]*program, error) {
	list, err := buildPrograms(ctx, root)
	if err != nil {
		return nil, err
	}
	var programs []*program
	for _, b := range list {
		p, err := start(ctx, b.name, b.binary, "-pd", pd)
		if err != nil {
			return programs, err
		}
		programs = append(programs, p)
	}
	return programs, nil
}

func measureAll(programs []*program, o options) ([]row, error) {
	var rows []row
	for _, compared := range operations {
		operation := compared.name
		if o.only != "" && o.only != operation {
			continue
		}
		for _, concurrency := range compared.concurrencies {
			measured := make([][]figures, len(programs))
			for round := range o.rounds {
				fmt.Fprintf(os.Stderr, "\rbench: %s@%d round %d of %d   ", operation, concurrency, round+1, o.rounds)
				for i, p := range programs {
					if p.name == "limit" && !slices.Contains(limitOf, operation) {
						continue
					}
					f, err := p.run(operation, concurrency, o.seconds)
					if err != nil {
						return nil, err
					}
					measured[i] = append(measured[i], f)
				}
			}
			rows = append(rows, row{
				operation: operation, concurrency: concurrency,
				ours: medians(measured[0]), peer: medians(measured[1]), limit: medians(measured[2]),
			})
		}
	}
	fmt.Fprintln(os.Stderr)
	return rows, nil
}
