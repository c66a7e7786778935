// Command dropin shows that a program of client-go behaves the same on the module clientgo. Run it from the
// repository's root, as make dropin does.
//
// It builds the folder program against both generations of client-go and against the module, runs each build on a new
// cluster of tikvx serve, and compares their lines. differences.tsv lists the lines that must differ, with the reasons.
// The module's builds also run a bank under faults. One of them gets the module from a clone, and the other from a tag.
package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// differencesTSV has a line for each known difference: the label of the program's line, a tab, and the reason.
//
//go:embed differences.tsv
var differencesTSV string

// timeout limits the whole run, including the downloads.
const timeout = 20 * time.Minute

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	err := run(ctx)
	cancel()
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
	if _, err := command(ctx, ".", nil, "go", "build", "-o", server, "./cmd/tikvx"); err != nil {
		return err
	}
	generations, err := buildAll(ctx, dir)
	if err != nil {
		return err
	}
	known := map[string]int{} // counts how often each known difference occurs
	for line := range strings.Lines(differencesTSV) {
		label, _, _ := strings.Cut(line, "\t")
		known[label] = 0
	}
	var problems []error
	for _, g := range generations {
		problems = append(problems, g.check(ctx, server, known)...)
	}
	for label, n := range known {
		if n == 0 {
			problems = append(problems, fmt.Errorf("differences.tsv lists %q, which does not differ", label))
		}
	}
	if err := errors.Join(problems...); err != nil {
		return fmt.Errorf("\n%w", err)
	}
	fmt.Printf("dropin: ok programs=%d differences=0\n", 2*len(generations))
	return nil
}

// check compares a generation's two programs, and runs the module's bank. The calls mostly wait, so they run
// concurrently.
func (g generation) check(ctx context.Context, server string, known map[string]int) (problems []error) {
	kinds := []string{"txn", "raw"}
	var lines [2][2][]string
	var errs [2][2]error
	var runs sync.WaitGroup
	for k, kind := range kinds {
		for p, program := range []string{g.clientGo, g.module} {
			runs.Go(func() { lines[k][p], errs[k][p] = runCalls(ctx, server, program, kind) })
		}
	}
	runs.Wait()
	for k, kind := range kinds {
		found := []error{errors.Join(errs[k][:]...)}
		if found[0] == nil {
			found = compare(lines[k][0], lines[k][1], known)
		}
		fmt.Printf("%-10s %-4s calls=%d differences=%d\n", g.name, kind, len(lines[k][0]), len(found))
		problems = append(problems, found[:min(len(found), 10)]...)
	}
	audit, err := runBank(ctx, server, g.module)
	fmt.Printf("%-10s bank %s\n", g.name, audit)
	return append(problems, err)
}

// compare returns the differences between two outputs, apart from the known ones, which it counts.
func compare(theirs, ours []string, known map[string]int) (found []error) {
	if len(theirs) != len(ours) {
		found = append(found, fmt.Errorf("client-go has printed %d lines, the module %d", len(theirs), len(ours)))
	}
	for i := range min(len(theirs), len(ours)) {
		label, _, _ := strings.Cut(theirs[i], ":")
		switch _, listed := known[label]; {
		case theirs[i] == ours[i]:
		case listed:
			known[label]++
		default:
			found = append(found, fmt.Errorf("client-go:  %.400s\nthe module: %.400s", theirs[i], ours[i]))
		}
	}
	return found
}
