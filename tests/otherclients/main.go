// Command clients runs other projects' TiKV clients against an unchanged tikvx serve. Run it from the repository's
// root, as make clients does.
//
// Each folder has one program, and the file that pins its client. Go's program is tests/peer/check, in the module of
// the other client-go programs.
//
// A program takes three arguments: "raw" or "txn", PD's address, and the URL of the control port. It runs its checks
// without faults, resets the cluster, and runs them again with faults that it sets through the control API. It prints a
// line that begins with "wrong: " for each wrong answer, and finally "checks=N".
//
// A language whose tools are missing is named and left out, unless REQUIRE_CLIENTS is set. ONLY=Python selects
// one language.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// timeout limits the whole run, including the downloads.
const timeout = 20 * time.Minute

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	err := run(ctx)
	cancel()
	stop()
	if err != nil {
		fmt.Println("clients: FAILED", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	out, err := filepath.Abs(filepath.Join("out", "clients"))
	if err != nil {
		return err
	}
	only := os.Getenv("ONLY")
	selected := slices.DeleteFunc(slices.Clone(languages), func(l language) bool { return only != "" && l.name != only })
	if len(selected) == 0 {
		return fmt.Errorf("ONLY: no language is named %q", only)
	}
	clients, err := available(ctx, selected, os.Getenv("REQUIRE_CLIENTS") != "")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	fmt.Println("clients: installing, which takes a few minutes the first time")
	server := filepath.Join(out, "tikvx")
	commands, errs := make([][]string, len(clients)), make([]error, len(clients)+1)
	var installs sync.WaitGroup
	installs.Go(func() { errs[len(clients)] = execute(ctx, "go", "build", "-o", server, "./cmd/tikvx") })
	for i, c := range clients {
		installs.Go(func() {
			source := filepath.Join("tests", c.folder)
			commands[i], errs[i] = c.install(ctx, source, filepath.Join(out, filepath.Base(source)))
		})
	}
	installs.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return checkAll(ctx, server, clients, commands)
}

// checkAll runs each client's program for both kinds of keys, and prints the results.
func checkAll(ctx context.Context, server string, clients []language, commands [][]string) error {
	kinds := []string{"raw", "txn"}
	results := make([]result, len(clients)*len(kinds))
	for c := range clients {
		// One language runs at a time, because a client's short timeouts suffer while another client starts.
		var programs sync.WaitGroup
		for k, kind := range kinds {
			programs.Go(func() { results[c*len(kinds)+k] = check(ctx, server, &clients[c], commands[c], kind) })
		}
		programs.Wait()
	}
	var wrong, unsupported, failed int
	for i, r := range results {
		fmt.Printf("%-7s %s  checks=%d faults=%d\n", clients[i/len(kinds)].name, kinds[i%len(kinds)], r.checks, r.faults)
		for _, line := range r.wrong {
			fmt.Println("  wrong:", line)
		}
		if len(r.unsupported) > 0 {
			fmt.Println("  unsupported:", strings.Join(r.unsupported, ", "))
		}
		if r.err != nil {
			failed++
			fmt.Println("  failed:", r.err)
		}
		wrong, unsupported = wrong+len(r.wrong), unsupported+len(r.unsupported)
	}
	if wrong+unsupported+failed > 0 {
		return fmt.Errorf("clients=%d wrong=%d unsupported=%d failed=%d", len(clients), wrong, unsupported, failed)
	}
	fmt.Printf("clients: ok clients=%d wrong=%d unsupported=%d\n", len(clients), wrong, unsupported)
	return nil
}
