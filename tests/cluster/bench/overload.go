package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"
)

// overload names the benchmark that offers a store more calls than it can serve. It runs only if selected by name.
const overload = "overload"

const (
	// overloadFactor is the offered load as a multiple of the capacity.
	overloadFactor = 2
	// capacityCalls is the number of calls in flight with which the capacity is measured.
	capacityCalls = 256
	// longReadQueue is the default of -read-queue under overload. Even a fast store's queue then outlasts the deadline.
	longReadQueue = 100_000
	// An overload has at most maxOverloadRounds rounds, which last overloadStretch times as long as other rounds.
	maxOverloadRounds = 3
	overloadStretch   = 2.5
	// The targets: the goodput as a share of the capacity, and the new connections in a second.
	minGetGoodput, minWriteGoodput = 0.7, 0.6
	maxConnections                 = 1
)

// compareOverload overloads a cluster of its own with gets and then with writes, and prints the results.
func compareOverload(ctx context.Context, root string, programs []executable, o options) error {
	o.readQueue = cmp.Or(o.readQueue, longReadQueue)
	o.rounds = min(o.rounds, maxOverloadRounds)
	return withTarget(ctx, root, o, func(on target) error {
		clients, stop, err := startAndLoad(ctx, programs[:2], "load", "-pd", on.pd)
		if err != nil {
			return err
		}
		defer stop()
		var rows []row
		for _, operation := range []string{"snapshot-get", "txn-put-fast"} {
			r, err := measureOverload(clients, operation, o)
			if err != nil {
				return err
			}
			rows = append(rows, r)
		}
		fmt.Printf("At %d times the capacity, with deadlines of %v, on %s, beside client-go %s. Medians of %d rounds; %s.\n",
			overloadFactor, o.deadline, on.name, clientGoVersion(programs[1].binary), o.rounds, machine())
		printOverload(rows)
		return nil
	})
}

// measureOverload measures one operation. Each round measures the capacity anew, since the machine's speed changes.
func measureOverload(clients []*program, operation string, o options) (row, error) {
	var measured [2][]metrics
	length := time.Duration(overloadStretch * o.seconds * float64(time.Second))
	for range o.rounds {
		capacity, err := measureCapacity(clients, operation, o)
		if err != nil {
			return row{}, err
		}
		offer := fmt.Sprintf("offer %s %g %d %d", operation, overloadFactor*capacity, o.deadline, length)
		for i, p := range clients {
			f := metrics{Capacity: capacity}
			if err := p.command(offer, &f); err != nil {
				return row{}, err
			}
			f.Goodput, f.EarlyGoodput = f.Throughput/capacity, f.Early/capacity
			measured[i] = append(measured[i], f)
			fmt.Fprintf(os.Stderr, "bench: %s, %s: goodput %.2f of %.0f/s, %.1f connections/s\n",
				operation, p.name, f.Goodput, capacity, f.Connections)
		}
	}
	return row{operation: operation, ours: medians(measured[0]), peer: medians(measured[1])}, nil
}

// measureCapacity returns the throughput of the faster client in a closed loop.
func measureCapacity(clients []*program, operation string, o options) (capacity float64, _ error) {
	for _, p := range clients {
		f, err := p.run(operation, workers, capacityCalls, o.seconds)
		if err != nil {
			return 0, err
		}
		capacity = max(capacity, f.Throughput)
	}
	return capacity, nil
}

func printOverload(rows []row) {
	fmt.Println("\n| operation | capacity, calls/s | goodput in the first 9 s | goodput afterwards | " +
		"client-go's | new connections/s | client-go's |")
	fmt.Println("|---|--:|--:|--:|--:|--:|--:|")
	missed := 0
	for _, r := range rows {
		fmt.Printf("| %s | %.0f | %.2f | %.2f | %.2f | %.1f | %.1f |\n", r.operation, r.ours.Capacity,
			r.ours.EarlyGoodput, r.ours.Goodput, r.peer.Goodput, r.ours.Connections, r.peer.Connections)
		minGoodput := minWriteGoodput
		if r.operation == "snapshot-get" {
			minGoodput = minGetGoodput
		}
		if r.ours.Goodput < minGoodput || r.ours.Connections > maxConnections {
			missed++
		}
	}
	fmt.Printf("\nbench: %s budgets_missed=%d\n", overload, missed)
}
