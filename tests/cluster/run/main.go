// Command run tests the client against server processes. It uses the TiKV and PD binaries named by TIKV_SERVER and
// PD_SERVER, or else the servers that package rig builds. steps.go lists the tests.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	becomeDyingWriter()
	becomeCandidate()
	becomeTeller()
	becomeNeighbour()
	var t test
	flag.BoolVar(&t.quick, "quick", os.Getenv("QUICK") == "1", "shorter runs, and a frozen store for one lone caller only")
	only := flag.String("only", os.Getenv("ONLY"), "run only these `STEPS`, with commas between them: "+stepNames())
	keep := flag.Bool("keep", os.Getenv("KEEP") == "1", "keep data and logs, as after a failure on real TiKV")
	length := flag.String("length", cmp.Or(os.Getenv("LENGTH"), "0"), "the `TIME` of the steps together and manual")
	flag.Parse()
	var err error
	if t.length, err = time.ParseDuration(*length); err != nil || t.length < 0 {
		fmt.Fprintf(os.Stderr, "cluster: LENGTH is %q, not a duration such as 2m\n", *length)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, 80*time.Minute+t.length)
	defer cancel()
	result, err := t.run(ctx, *only, *keep)
	for _, w := range result.violations {
		fmt.Fprintln(os.Stderr, "wrong:", w)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "cluster: failed:", err)
		os.Exit(1) //nolint:gocritic // the children die with this process
	}
	status := "ok"
	if len(result.violations) > 0 {
		status = "failed"
	}
	if result.dumpedKeys > 0 {
		fmt.Printf("dump: ok keys=%d equal\n", result.dumpedKeys)
	}
	fmt.Printf("cluster: on %v\n", t.servers)
	fmt.Printf("cluster: %s transfers=%d %s unknown=%d wrong=%d longest_stall=%v after_election=%v lone_caller=%v"+
		" dead_locks=%d/%v gc=%v\n",
		status, result.transfers, result.modesText(), result.unknown, len(result.violations),
		result.longestStall.Round(time.Millisecond), result.afterElection.Round(time.Millisecond),
		result.loneWait.Round(time.Millisecond), result.orphanLocks, result.resolveTime.Round(time.Second),
		result.gcTime.Round(time.Second))
	if status != "ok" {
		os.Exit(1)
	}
}

func logf(format string, args ...any) { fmt.Fprintf(os.Stderr, "cluster: "+format+"\n", args...) }
