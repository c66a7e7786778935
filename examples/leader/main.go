// Command leader runs three workers, each with a client of its own. All are members of a group, and one leads. The
// leader then crashes, and another worker takes over when its lease has expired, after about six seconds.
//
//	go run ./examples/leader                     on a simulated cluster
//	go run ./examples/leader -pd 127.0.0.1:2379  on a real one
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app/lease"
)

const (
	leaderKey = "example/leader/lease"
	reportKey = "example/leader/report"
	members   = "example/leader/members/"
	// ttl is the TTL of the leases. It is short, for a quick takeover. The default TTL is long enough for a lease to
	// survive the failure of a store.
	ttl = 6 * time.Second
)

func main() {
	pd := flag.String("pd", "", "PD endpoints, separated by commas; none means a simulated cluster")
	flag.Parse()
	if err := connectAndRun(*pd); err != nil {
		fmt.Fprintln(os.Stderr, "leader:", err)
		os.Exit(1)
	}
}

func connectAndRun(pd string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	open := func(string) (*tikvx.Client, error) { return tikvx.Open(ctx, strings.Split(pd, ",")) }
	if pd == "" {
		owner, cluster, err := embed.Open(sim.Config{})
		if err != nil {
			return err
		}
		defer owner.Close(context.Background()) //nolint:errcheck // it only stops the simulated cluster
		open = func(name string) (*tikvx.Client, error) { return embed.Client(cluster, name) }
	}
	return run(ctx, open, os.Stdout)
}

// work keeps a worker in the group until ctx ends, and campaigns while it is a member. If an outage ends the
// membership, Lead joins again.
func work(ctx context.Context, db *tikvx.Client, name string, elected chan<- string) error {
	return lease.Lead(ctx, db, []byte(members+name), func(ctx context.Context, _ *lease.Lease) error {
		return campaign(ctx, db, name, elected)
	}, lease.TTL(ttl), lease.Value([]byte(name)))
}

// campaign competes for the leadership until ctx ends. It sends name to elected when it has written as the leader.
func campaign(ctx context.Context, db *tikvx.Client, name string, elected chan<- string) error {
	return lease.Lead(ctx, db, []byte(leaderKey), func(ctx context.Context, l *lease.Lease) error {
		if err := writeReport(ctx, l, name); err != nil {
			return err
		}
		select {
		case elected <- name:
		case <-ctx.Done():
		}
		<-ctx.Done()
		return nil
	}, lease.TTL(ttl))
}

// writeReport writes as the leader. It repeats the write after a transient error, because an error that the leader's
// function returns while it holds the lease ends Lead.
func writeReport(ctx context.Context, l *lease.Lease, name string) error {
	var unknown error // a later attempt that fails does not undo one that may have committed
	for {
		// The transaction commits only while the lease is held, even if this process is paused in the middle.
		err := l.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
			return tx.Put([]byte(reportKey), []byte("written by "+name))
		})
		switch {
		case err == nil:
			return nil
		case tikvx.OutcomeOf(err) == tikvx.Unknown:
			unknown = err
		case !tikvx.Retryable(err):
			return cmp.Or(unknown, err)
		}
		if ctx.Err() != nil {
			return cmp.Or(unknown, err)
		}
	}
}

// run starts the workers, lets the first leader crash, and stops the others after the takeover.
func run(ctx context.Context, open func(name string) (*tikvx.Client, error), out io.Writer) error {
	clients := map[string]*tikvx.Client{}
	elected := make(chan string)
	ctx, stop := context.WithCancelCause(ctx)
	var workers sync.WaitGroup
	defer func() {
		stop(nil)
		workers.Wait()
		closeCtx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		for _, db := range clients {
			_ = db.Close(closeCtx) // the workers have released their leases
		}
	}()
	for _, name := range []string{"ada", "bob", "cat"} {
		db, err := open(name)
		if err != nil {
			return err
		}
		clients[name] = db
		workers.Go(func() {
			if err := work(ctx, db, name, elected); !errors.Is(err, tikvx.ErrClosed) {
				stop(err)
			}
		})
	}
	for crashed := false; ; crashed = true {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case name := <-elected:
			alive, err := awaitMembers(ctx, clients[name], len(clients))
			if err != nil {
				return err
			}
			fmt.Fprintf(out, "%s leads; alive: %s\n", name, strings.Join(alive, " "))
			if crashed {
				return nil
			}
			fmt.Fprintf(out, "%s crashes\n", name)
			if err := clients[name].Close(ctx); err != nil { // like a crash, this releases no lease
				return err
			}
			delete(clients, name)
		}
	}
}

// awaitMembers returns the members' names once there are n of them. A worker can be slow to join, and a crashed worker
// stays a member until its lease expires.
func awaitMembers(ctx context.Context, db *tikvx.Client, n int) ([]string, error) {
	for {
		time.Sleep(time.Second)
		if names, err := listMembers(ctx, db); err != nil || len(names) == n {
			return names, err
		}
	}
}

// listMembers returns the names of the workers that are alive.
func listMembers(ctx context.Context, db *tikvx.Client) (names []string, _ error) {
	snapshot, err := db.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	for holder, err := range lease.List(ctx, snapshot, []byte(members)) {
		if err != nil {
			return nil, err
		}
		names = append(names, string(holder.Value))
	}
	return names, nil
}
