// Command transfer moves money between two accounts, each amount exactly once, and deletes the accounts before it
// exits. It can be run again, even after an interruption.
//
//	go run ./examples/transfer                     on a simulated cluster
//	go run ./examples/transfer -pd 127.0.0.1:2379  on a real one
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
	"github.com/tikvx/tikvx/app/tuple"
)

func main() {
	pd := flag.String("pd", "", "PD endpoints, separated by commas; none means a simulated cluster")
	flag.Parse()
	if err := transferAndClose(*pd); err != nil {
		fmt.Fprintln(os.Stderr, "transfer:", err)
		os.Exit(1)
	}
}

func transferAndClose(pd string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	db, err := open(ctx, pd)
	if err != nil {
		return err
	}
	err = run(ctx, db, os.Stdout)
	cleanupCtx, cancelCleanup := cleanupContext(ctx)
	defer cancelCleanup()
	return errors.Join(err, db.Close(cleanupCtx))
}

func open(ctx context.Context, pd string) (*tikvx.Client, error) {
	if pd != "" {
		return tikvx.Open(ctx, strings.Split(pd, ","))
	}
	db, _, err := embed.Open(sim.Config{})
	return db, err
}

// run makes a few transfers in its own space of keys, and then deletes its keys.
func run(ctx context.Context, db *tikvx.Client, out io.Writer) (err error) {
	bank := bank{db: db, space: tuple.New("example").Sub("transfer")}
	defer func() {
		cleanupCtx, cancelCleanup := cleanupContext(ctx)
		defer cancelCleanup()
		err = errors.Join(err, bank.clear(cleanupCtx))
	}()
	if err := bank.open(ctx, "ada", 100); err != nil {
		return err
	}
	for i, amount := range []int{30, 50, 40} {
		t := transfer{from: "ada", to: "bob", amount: amount}
		switch err := bank.transfer(ctx, fmt.Sprint(i), t); {
		case err == nil:
			fmt.Fprintf(out, "%v: done\n", t)
		case errors.Is(err, errFunds):
			fmt.Fprintf(out, "%v: %v\n", t, err)
		default:
			return fmt.Errorf("%v: %w", t, err)
		}
	}
	ada, bob, err := bank.balances(ctx, "ada", "bob")
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "ada has %d, bob has %d\n", ada, bob)
	return nil
}

// cleanupContext returns a context for cleanup, which must run even if ctx is done.
func cleanupContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
}
