// Command dropin shows that a program of client-go behaves the same on the module clientgo. Run it from the
// repository's root, as make dropin does.
//
// It builds the program in tests/dropin/program for two generations of client-go's API, each against client-go and
// against the module. It runs each build on a new cluster of tikvx serve, and compares their output lines.
// Some parts run on the mock store instead, and some under faults that pass in the middle of a call.
// differences.tsv lists the lines that must differ, with the reasons. The two builds against the module also run a bank
// under faults. One of them gets the module from the working tree, and the other from a Git tag.
//
// QUICK=1 in the environment runs a subset of the comparison.
//
// With -txn, -raw or -v2 it compares on real clusters instead, without outages and the bank. It deletes all their keys.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

// The PD endpoints of real clusters.
var (
	realTxn = flag.String("txn", "", "PD of a cluster with API v1, which is emptied")
	realRaw = flag.String("raw", "", "PD of a cluster with API v1, enable-ttl and no resolved-ts, which is emptied")
	realV2  = flag.String("v2", "", "PD of a cluster with API v2, whose default keyspace is emptied")
)

func onRealClusters() bool { return *realTxn+*realRaw+*realV2 != "" }

// quick selects a subset of the comparison.
var quick = os.Getenv("QUICK") != ""

// quickSeeds is the number of sequences of random calls in that subset.
const quickSeeds = 10

// part is a part of the program, with the kind of cluster that it needs.
type part struct {
	name          string
	raw, keyspace bool
	// outage is set if the part injects faults. local is set if it needs no cluster.
	outage, local bool
}

var allParts = []part{
	{name: "txn"}, {name: "raw", raw: true}, {name: "concurrent"},
	{name: "txn-extremes"}, {name: "raw-extremes", raw: true},
	{name: "txn-extremes", keyspace: true}, {name: "raw-extremes", raw: true, keyspace: true},
	{name: "hang", keyspace: true, outage: true}, {name: "crash", keyspace: true, outage: true},
	{name: "freeze", keyspace: true, outage: true},
	{name: "passing-crash", keyspace: true, outage: true}, {name: "passing-transfer", keyspace: true, outage: true},
	{name: "passing-busy", keyspace: true, outage: true}, {name: "passing-outages", keyspace: true, outage: true},
	{name: "mock", local: true}, {name: "offline", local: true},
}

// parts returns the parts to run. The quick subset omits keyspaces, and the outages, which mostly wait. It runs all
// but the random calls only for taggedGeneration.
func (g generation) parts() []part {
	return slices.DeleteFunc(slices.Clone(allParts), func(p part) bool {
		random := p.name == "txn" || p.name == "raw"
		return quick && !random && (p.keyspace || g.name != taggedGeneration)
	})
}

func (p part) String() string {
	if p.keyspace && !p.outage {
		return p.name + " v2"
	}
	return p.name
}

// realPD returns the endpoint of the real cluster for a part, or "".
func (p part) realPD() string {
	switch {
	case p.outage, p.local:
		return ""
	case p.keyspace:
		return *realV2
	case p.raw:
		return *realRaw
	}
	return *realTxn
}

// timeout limits the comparison, which follows the builds.
const timeout = 20 * time.Minute

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Println("dropin: FAILED", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "dropin")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	fmt.Println("dropin: building, which takes a few minutes the first time")
	server := filepath.Join(dir, "tikvx")
	generations, err := buildAll(ctx, dir, server)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	known := knownDifferences()
	var problems []error
	for _, g := range generations {
		if onRealClusters() {
			problems = append(problems, g.checkReal(ctx, server, known)...)
		} else {
			problems = append(problems, g.check(ctx, server, known)...)
		}
	}
	for _, d := range known {
		if d.seen == 0 && !onRealClusters() && !quick {
			problems = append(problems, fmt.Errorf("differences.tsv lists %q, which does not differ", d.label))
		}
	}
	if err := errors.Join(problems...); err != nil {
		return fmt.Errorf("\n%w", err)
	}
	fmt.Printf("dropin: ok programs=%d differences=0\n", 2*len(generations))
	return nil
}

// outputs holds the lines or the errors of client-go's program and of the module's.
type outputs struct {
	lines [2][]string
	errs  [2]error
}

// check compares a generation's two programs, and runs the module's bank. The parts mostly wait, so they run
// concurrently.
func (g generation) check(ctx context.Context, server string, known []*difference) (problems []error) {
	parts := g.parts()
	results := make([]outputs, len(parts))
	var runs sync.WaitGroup
	for i, p := range parts {
		for side, program := range g.programs() {
			runs.Go(func() { results[i].lines[side], results[i].errs[side] = runServed(ctx, server, program, p) })
		}
	}
	runs.Wait()
	for i, p := range parts {
		problems = append(problems, g.report(p, results[i], known)...)
	}
	audit, err := runBank(ctx, server, g.module)
	fmt.Printf("%-10s bank %s\n", g.name, audit)
	return append(problems, err)
}

// checkReal compares a generation's two programs on the real clusters, one run after the other.
func (g generation) checkReal(ctx context.Context, server string, known []*difference) (problems []error) {
	for _, p := range g.parts() {
		pd := p.realPD()
		if pd == "" {
			continue
		}
		if err := split(ctx, server, pd, p); err != nil {
			return append(problems, err)
		}
		var result outputs
		for side, program := range g.programs() {
			result.lines[side], result.errs[side] = runPart(ctx, program, pd, p, "-spare")
		}
		problems = append(problems, g.report(p, result, known)...)
	}
	return problems
}

// report prints the totals of a part, and returns its first differences.
func (g generation) report(p part, result outputs, known []*difference) (problems []error) {
	found := []error{errors.Join(result.errs[:]...)}
	if found[0] == nil {
		found = compare(result.lines[0], result.lines[1], known)
	}
	fmt.Printf("%-10s %-16s calls=%d differences=%d\n", g.name, p, len(result.lines[0]), len(found))
	for _, err := range found[:min(len(found), 10)] {
		problems = append(problems, fmt.Errorf("%s %s:\n%w", g.name, p, err))
	}
	return problems
}
