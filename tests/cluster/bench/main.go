// Command bench compares tikvx with client-go and with a minimal loop that has no client logic. All three run against
// the same servers: the TiKV and PD binaries named by TIKV_SERVER and PD_SERVER, or the stand-ins of package rig.
//
// Each program is a separate process that reads commands from standard input. The programs' rounds are interleaved, so
// that changes in the machine's speed affect all of them equally. The report compares medians.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

type options struct {
	rounds  int
	seconds float64
	// mib is the size of the pipelined transaction in MiB.
	mib    float64
	stores int
	pd     string
	// readQueue is TiKV's readpool.unified.max-tasks-per-worker, or 0 for its default.
	readQueue int
	// deadline is the time that a call may take under overload.
	deadline time.Duration
	// spread makes tikvx use all its connections to a store.
	spread bool
	// only lists the operations to measure. If it is empty, all are measured.
	only []string
}

func main() {
	o := options{rounds: 5, seconds: 2, mib: 64}
	if os.Getenv("QUICK") == "1" {
		o = options{rounds: 3, seconds: 1, mib: 1}
	}
	flag.IntVar(&o.rounds, "rounds", o.rounds, "interleaved rounds of which the median counts")
	flag.Float64Var(&o.seconds, "seconds", o.seconds, "measured seconds of each program in each round")
	flag.Float64Var(&o.mib, "mib", o.mib, "size of the pipelined transaction in MiB")
	flag.IntVar(&o.stores, "stores", 1, "number of stores: 1, or 3 of a real TiKV")
	flag.StringVar(&o.pd, "pd", "", "PD endpoint of a running cluster; empty starts one")
	flag.IntVar(&o.readQueue, "read-queue", 0, "reads that a real TiKV queues for each of its two read threads")
	flag.DurationVar(&o.deadline, "deadline", 500*time.Millisecond, "deadline of each call under overload")
	flag.BoolVar(&o.spread, "spread", false, "open tikvx with WithSpreadConnections")
	only := flag.String("only", os.Getenv("ONLY"), "measure only these `OPERATIONS`, with commas between them")
	flag.Parse()
	o.only = strings.FieldsFunc(*only, func(r rune) bool { return r == ',' || r == ' ' })
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := compare(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "bench: failed:", err)
		stop()
		os.Exit(1)
	}
}

func (o options) wants(operation string) bool {
	return len(o.only) == 0 || slices.Contains(o.only, operation)
}

// selected returns the operations of a list that are to be measured. The name "service" selects all with such callers.
func (o options) selected(list []operation) []operation {
	return slices.DeleteFunc(slices.Clone(list), func(op operation) bool {
		return !o.wants(op.name) && (op.callers != service || !o.wants(service.String()))
	})
}

// check validates the options.
func (o options) check() error {
	names := []string{pipelined, coprocess, watch, overload, service.String()}
	for _, p := range pairings {
		names = append(names, p.operation)
	}
	for _, operation := range slices.Concat(txnOperations, rawOperations) {
		if !slices.Contains(names, operation.name) {
			names = append(names, operation.name)
		}
	}
	for _, name := range o.only {
		if !slices.Contains(names, name) {
			return fmt.Errorf("there is no operation %q, only %s", name, strings.Join(names, ", "))
		}
	}
	if o.rounds < 1 || o.seconds <= 0 || o.mib <= 0 {
		return fmt.Errorf("-rounds %d, -seconds %g and -mib %g must be positive", o.rounds, o.seconds, o.mib)
	}
	if o.stores != 1 && (o.stores != 3 || !usesTiKV()) {
		return fmt.Errorf("-stores %d: it is 1, or 3 with TIKV_SERVER", o.stores)
	}
	if o.readQueue != 0 && (o.readQueue < 2 || !usesTiKV() || o.pd != "") {
		return fmt.Errorf("-read-queue %d: it is at least 2, needs TIKV_SERVER, and excludes -pd", o.readQueue)
	}
	if slices.Contains(o.only, overload) && (o.deadline <= 0 || !usesTiKV() && o.pd == "") {
		return fmt.Errorf("%s needs TIKV_SERVER or -pd, and a positive -deadline", overload)
	}
	return nil
}
