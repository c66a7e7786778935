package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/tikvx/tikvx/tests/cluster/rig"
)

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

// compareOperations measures the operations of which many are done at the same time.
func compareOperations(ctx context.Context, list []built, on target, o options) ([]row, error) {
	var programs []*program
	for _, b := range list {
		p, err := start(ctx, b.name, b.binary, "-pd", on.pd)
		if err != nil {
			return nil, err
		}
		defer p.stop()
		programs = append(programs, p)
	}
	var loaded map[string]int
	if err := programs[0].command("load", &loaded); err != nil {
		return nil, err
	}
	return measureAll(programs, o)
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

func measureAll(programs []*program, o options) ([]row, error) {
	var rows []row
	for _, compared := range operations {
		operation := compared.name
		if !o.wants(operation) {
			continue
		}
		for _, concurrency := range compared.concurrencies {
			measured := make([][]figures, len(programs))
			fmt.Fprintf(os.Stderr, "bench: %s@%d\n", operation, concurrency)
			for range o.rounds {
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
	return rows, nil
}
