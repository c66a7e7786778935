package main

import (
	"context"
	"debug/buildinfo"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/tikvx/tikvx/tests/cluster/rig"
)

func compare(ctx context.Context, o options) error {
	if err := o.check(); err != nil {
		return err
	}
	root, err := rig.Root()
	if err != nil {
		return err
	}
	if o.wants(watch) {
		if err := measureWatch(ctx, root, o); err != nil || len(o.only) == 1 {
			return err
		}
	}
	fmt.Fprintln(os.Stderr, "bench: building programs")
	programs, err := buildPrograms(ctx, root)
	if err != nil {
		return err
	}
	if o.spread {
		programs[0].args = []string{"-spread"}
	}
	if slices.Contains(o.only, overload) {
		if err := compareOverload(ctx, root, programs, o); err != nil || len(o.only) == 1 {
			return err
		}
	}
	var rows []row
	var servers target
	err = withTarget(ctx, root, o, func(on target) error {
		servers = on
		rows, err = compareTransactions(ctx, root, programs, on, o)
		return err
	})
	if err != nil {
		return err
	}
	rawRows, err := compareRaw(ctx, root, programs, servers.isTiKV, o)
	if err != nil {
		return err
	}
	rows = append(rows, rawRows...)
	if !servers.isTiKV {
		servers.name += "; raw keys, " + coprocess + " and " + pipelined + " on the simulator (`tikvx serve`)"
	}
	printTable(os.Stdout, rows)
	fmt.Printf("\nOn %s, beside client-go %s. Medians of %d rounds of %g s; %s.\n\n", servers.name,
		clientGoVersion(programs[1].binary), o.rounds, o.seconds, machine())
	printRatios(os.Stdout, rows)
	if i := slices.IndexFunc(rows, func(r row) bool { return r.operation == pipelined }); i >= 0 {
		fmt.Printf("%s writes %g MiB. Peak memory: %.0f MiB, client-go %.0f MiB.\n\n", pipelined, o.mib,
			rows[i].ours.Peak/(1<<20), rows[i].peer.Peak/(1<<20))
	}
	printPairings(os.Stdout, rows)
	printSummary(os.Stdout, rows)
	return nil
}

// clientGoVersion returns the version of client-go that a program was built with.
func clientGoVersion(binary string) string {
	if info, err := buildinfo.ReadFile(binary); err == nil {
		for _, m := range info.Deps {
			if m.Path == "github.com/tikv/client-go/v2" {
				return m.Version
			}
		}
	}
	return "of an unknown version"
}

// compareTransactions measures the selected operations on transactional keys.
func compareTransactions(ctx context.Context, root string, programs []executable, on target, o options) ([]row, error) {
	rows, err := compareOperations(ctx, programs, o.selected(txnOperations), o, "-pd", on.pd)
	for _, p := range pairings {
		if err == nil && (o.wants(p.operation) || p.callers == service && o.wants(service.String())) {
			var r row
			r, err = p.compare(ctx, programs[0], on, o)
			rows = append(rows, r)
		}
	}
	if err == nil && o.wants(coprocess) {
		var r row
		r, err = compareCoprocess(ctx, root, programs, on, o)
		rows = append(rows, r)
	}
	if err == nil && o.wants(pipelined) {
		var r row
		r, err = comparePipelined(ctx, root, programs, on, o)
		rows = append(rows, r)
	}
	return rows, err
}

// compareRaw measures the selected operations on raw keys. With API v1, raw keys cannot share a cluster with
// transactions, so compareRaw starts a new cluster. If the flag -pd names a cluster, it uses that one, and runs only
// the operations that are selected by name.
func compareRaw(ctx context.Context, root string, programs []executable, isTiKV bool, o options) (rows []row, _ error) {
	operations := o.selected(rawOperations)
	if o.pd != "" {
		operations = slices.DeleteFunc(operations, func(op operation) bool { return !slices.Contains(o.only, op.name) })
	}
	if len(operations) == 0 {
		return nil, nil
	}
	measure := func(pd string) (err error) {
		rows, err = compareOperations(ctx, programs, operations, o, "-pd", pd, "-raw")
		return err
	}
	var err error
	if isTiKV {
		err = withTarget(ctx, root, o, func(on target) error { return measure(on.pd) })
	} else {
		err = withSimulator(ctx, root, true, measure)
	}
	return rows, err
}

// compareOperations measures the operations. Those of a service run in new processes, in which tikvx records metrics.
func compareOperations(
	ctx context.Context, list []executable, operations []operation, o options, args ...string,
) ([]row, error) {
	var plain, observed []operation
	for _, op := range operations {
		if op.callers == service {
			observed = append(observed, op)
		} else {
			plain = append(plain, op)
		}
	}
	rows, err := measureRows(ctx, list, plain, o, args...)
	if err != nil {
		return nil, err
	}
	ours, peer := list[0], list[1]
	ours.args = append(slices.Clip(ours.args), "-metrics")
	serviceRows, err := measureRows(ctx, []executable{ours, peer}, observed, o, args...)
	return append(rows, serviceRows...), err
}

// measureRows starts the programs with args, loads the data and measures the operations.
func measureRows(
	ctx context.Context, list []executable, operations []operation, o options, args ...string,
) ([]row, error) {
	if len(operations) == 0 {
		return nil, nil
	}
	programs, stop, err := startAndLoad(ctx, list, "load", args...)
	if err != nil {
		return nil, err
	}
	defer stop()
	var rows []row
	for _, compared := range operations {
		for _, concurrency := range compared.concurrencies {
			r, err := measureRow(programs, compared.name, compared.callers, concurrency, o)
			if err != nil {
				return nil, err
			}
			rows = append(rows, r)
		}
	}
	return rows, nil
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
		p, err := start(ctx, b.name, b.binary, slices.Concat(b.args, args)...)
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
type executable struct {
	name, binary string
	// args holds the arguments that only this program takes.
	args []string
}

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
		programs = append(programs, executable{name: b.name, binary: binary})
	}
	return programs, nil
}

// measureRow measures one operation in interleaved rounds. The programs are in the order of [buildPrograms].
func measureRow(programs []*program, operation string, by callers, concurrency int, o options) (row, error) {
	var measured [3][]metrics
	r := row{operation: operation, callers: by, concurrency: concurrency}
	fmt.Fprintln(os.Stderr, "bench:", r.name())
	for range o.rounds {
		for i, p := range programs {
			if p.name == "limit" && !slices.Contains(limitOperations, operation) {
				continue
			}
			f, err := p.run(operation, by, concurrency, o.seconds)
			if err != nil {
				return row{}, err
			}
			measured[i] = append(measured[i], f)
		}
	}
	r.summarize(measured[0], measured[1])
	r.limit = medians(measured[2])
	return r, nil
}
