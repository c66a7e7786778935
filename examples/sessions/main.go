// Command sessions stores expiring sessions in raw keys, and elects a leader with compare-and-swap. It deletes its keys
// before it exits.
//
//	go run ./examples/sessions                     on a simulated cluster
//	go run ./examples/sessions -pd 127.0.0.1:2379  on a real one, with enable-ttl
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
)

func main() {
	pd := flag.String("pd", "", "PD endpoints, separated by commas; none means a simulated cluster")
	flag.Parse()
	if err := runAndClose(*pd); err != nil {
		fmt.Fprintln(os.Stderr, "sessions:", err)
		os.Exit(1)
	}
}

func runAndClose(pd string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	db, err := open(ctx, pd)
	if err != nil {
		return err
	}
	err = run(ctx, db.Raw(), os.Stdout)
	cleanupCtx, cancelCleanup := cleanupContext(ctx)
	defer cancelCleanup()
	return errors.Join(err, db.Close(cleanupCtx))
}

// sessions is the key prefix for this program's sessions.
const sessions = "example/sessions/"

var (
	ada    = []byte(sessions + "1")
	bob    = []byte(sessions + "2")
	leader = []byte("example/leader")
)

func run(ctx context.Context, raw *tikvx.Raw, out io.Writer) (err error) {
	defer func() {
		cleanupCtx, cancelCleanup := cleanupContext(ctx)
		defer cancelCleanup()
		err = errors.Join(err, raw.BatchDelete(cleanupCtx, [][]byte{ada, bob}))
	}()
	err = raw.BatchPut(ctx, []tikvx.KV{
		{Key: ada, Value: []byte("ada"), TTL: time.Hour},
		{Key: bob, Value: []byte("bob"), TTL: time.Hour},
	})
	if err != nil {
		return err
	}
	if err := raw.Delete(ctx, bob); err != nil {
		return err
	}
	for kv, err := range raw.Scan(ctx, tikvx.Prefix([]byte(sessions))) {
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%s is %s\n", kv.Key, kv.Value)
	}
	_, err = raw.Get(ctx, bob)
	if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
		return err
	}
	fmt.Fprintf(out, "%s is gone: %t\n", bob, errors.Is(err, tikvx.ErrNotFound))
	return elect(ctx, raw, out)
}

// elect lets two candidates try to become leader. The second candidate tries again after the first has resigned. A
// leader that exits without resigning remains leader until its key expires.
func elect(ctx context.Context, raw *tikvx.Raw, out io.Writer) error {
	campaign := func(candidate string) error {
		swap, err := raw.PutIfAbsent(ctx, leader, []byte(candidate), tikvx.TTL(10*time.Second))
		if err == nil {
			fmt.Fprintf(out, "%s leads: %t\n", candidate, swap.Swapped)
		}
		return err
	}
	resign := func(candidate string) error {
		_, err := raw.CompareAndDelete(ctx, leader, []byte(candidate))
		if errors.Is(err, tikvx.ErrUnsupported) {
			return nil // TiKV before 9.0 has no compare-and-delete; the key expires instead
		}
		return err
	}
	return errors.Join(campaign("one"), campaign("two"), resign("one"), campaign("two"), resign("two"))
}

func open(ctx context.Context, pd string) (*tikvx.Client, error) {
	if pd != "" {
		return tikvx.Open(ctx, strings.Split(pd, ","))
	}
	db, _, err := embed.Open(sim.Config{RawKeys: true, API: sim.APIV1TTL})
	return db, err
}

// cleanupContext returns a context for cleanup, which must run even if ctx is done.
func cleanupContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
}
