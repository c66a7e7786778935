package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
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
	maxOverloadRounds = 5
	overloadStretch   = 2.5
	// The targets: the goodput as a share of the capacity, and the new connections in a second.
	minGetGoodput, minWriteGoodput = 0.7, 0.6
	maxConnections                 = 1
)

// overloadGains has the targets for the goodput of an operation, as multiples of client-go's.
var overloadGains = map[string]float64{
	"raw-get": 2, "raw-put-default": 2, "view": 2, "view-16": 2, "update-existing": 1.5,
}

// compareOverload overloads clusters of its own with gets and with writes, and prints the results. If the flag -pd
// names a cluster, it omits raw keys, which need a separate one.
func compareOverload(ctx context.Context, root string, programs []executable, o options) error {
	o.readQueue = cmp.Or(o.readQueue, longReadQueue)
	o.rounds = min(o.rounds, maxOverloadRounds)
	unmerged := programs[0]
	unmerged.args = append(slices.Clip(unmerged.args), "-unmerged")
	var rows []row
	var servers string
	measure := func(operations []string, args ...string) error {
		return withTarget(ctx, root, o, func(on target) error {
			list := []executable{programs[0], programs[1], unmerged}
			clients, stop, err := startAndLoad(ctx, list, "load", append(args, "-pd", on.pd)...)
			if err != nil {
				return err
			}
			defer stop()
			servers = on.name
			for _, operation := range operations {
				r, err := measureOverload(clients, operation, o)
				if err != nil {
					return err
				}
				rows = append(rows, r)
			}
			return nil
		})
	}
	err := measure([]string{"snapshot-get", "view", "view-16", "txn-put-fast", "update-existing"})
	if err == nil && o.pd == "" {
		err = measure([]string{"raw-get", "raw-put-default"}, "-raw")
	}
	if err != nil {
		return err
	}
	fmt.Printf("At %d times the capacity, with deadlines of %v, on %s, beside client-go %s. Medians of %d rounds; %s.\n",
		overloadFactor, o.deadline, servers, clientGoVersion(programs[1].binary), o.rounds, machine())
	printOverload(rows)
	return nil
}

// measureOverload measures one operation. Each round measures the capacity anew, since the machine's speed changes.
// The clients are tikvx, client-go, and tikvx without merged requests.
func measureOverload(clients []*program, operation string, o options) (row, error) {
	var measured [2][]metrics
	length := time.Duration(overloadStretch * o.seconds * float64(time.Second))
	for range o.rounds {
		capacity, err := measureCapacity([]*program{clients[2], clients[1]}, operation, o)
		if err != nil {
			return row{}, err
		}
		offer := fmt.Sprintf("offer %s %g %d %d", operation, overloadFactor*capacity, o.deadline, length)
		for i, p := range clients[:2] {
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
		minGoodput := minGetGoodput
		if strings.Contains(r.operation, "put") || r.operation == "update-existing" {
			minGoodput = minWriteGoodput
		}
		minGoodput = max(minGoodput, overloadGains[r.operation]*r.peer.Goodput)
		if r.ours.Goodput < minGoodput || r.ours.Connections > maxConnections {
			missed++
		}
	}
	fmt.Printf("\nbench: %s budgets_missed=%d\n", overload, missed)
}
