package tikvx_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
)

// One of thousands of clients spares the PD leader, and loads the regions of its keys in advance.
func ExampleWithPD() {
	cluster := startServers()
	defer cluster.Close()
	ctx, endpoints := context.Background(), []string{cluster.PD()}

	db, err := tikvx.Open(ctx, endpoints,
		tikvx.WithPD(tikvx.PDOptions{Followers: true, TimestampProxy: true, BreakAt: 0.5}),
		tikvx.WithPreload(tikvx.PrefixRange([]byte("user/")), 5*time.Minute))
	if err != nil {
		panic(err)
	}
	defer db.Close(ctx)
	fmt.Println(db.Ping(ctx))
	// Output: <nil>
}

// Find out which locks delay the client's calls, and whether a transaction is still alive.
func ExampleAdmin_txnStatus() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)
	tx, err := db.Begin(ctx, tikvx.Pessimistic())
	if err != nil {
		panic(err)
	}
	defer tx.Rollback(ctx)
	if _, err := tx.Lock(ctx, [][]byte{[]byte("stock")}); err != nil {
		panic(err)
	}
	id, err := tx.ID()
	if err != nil {
		panic(err)
	}

	for _, w := range db.Waiting() { // empty here, because no other call needs the key
		fmt.Printf("%d waits for %d on %q\n", w.Waiter, w.Holder, w.Key)
	}
	status, err := db.Admin().TxnStatus(ctx, id)
	fmt.Println("alive:", status.Outcome == tikvx.Unknown && status.TTL > 0, err)
	// Output: alive: true <nil>
}

// A backup of all keyspaces protects one timestamp that is valid in each of them. Garbage collection of one keyspace
// stops there, too.
func ExampleAdmin_setGlobalBarrier() {
	ctx := context.Background()
	db, _, err := embed.Open(sim.Config{
		API: sim.APIV2, Keyspaces: []tikvx.Keyspace{{ID: 1, Name: "shop", OwnGC: true}},
	}, tikvx.WithKeyspace("shop"))
	if err != nil {
		panic(err)
	}
	defer db.Close(ctx)
	admin := db.Admin()

	ts, err := admin.MinTimestamp(ctx)
	if err != nil {
		panic(err)
	}
	err = admin.SetGlobalBarrier(ctx, tikvx.Barrier{Name: "backup", TS: ts, TTL: time.Hour})
	if errors.Is(err, tikvx.ErrUnsupported) { // PD 8.5, where every barrier applies to the whole cluster
		err = admin.SetBarrier(ctx, tikvx.Barrier{Name: "backup", TS: ts, TTL: time.Hour})
	}
	if err != nil {
		panic(err)
	}

	now, err := db.Timestamp(ctx)
	if err != nil {
		panic(err)
	}
	plan, err := admin.GC(ctx, 0, tikvx.UpTo(now), tikvx.OwnKeyspace(), tikvx.DryRun())
	fmt.Println("blocked by", plan.BlockedBy, err)
	fmt.Println(admin.DeleteGlobalBarrier(ctx, "backup"))
	// Output:
	// blocked by backup <nil>
	// <nil>
}

// Split in several calls, let PD balance all new regions together, and wait only at the end.
func ExampleAdmin_scattering() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)
	admin := db.Admin()

	var regions []tikvx.Region
	for _, key := range []string{"order/2025", "order/2026"} {
		split, err := admin.SplitRegions(ctx, [][]byte{[]byte(key)},
			tikvx.ScatterWithoutWaiting(), tikvx.ScatterGroup("orders"))
		if err != nil {
			panic(err)
		}
		regions = append(regions, split...)
	}
	for len(regions) > 0 {
		switch moving, err := admin.Scattering(ctx, regions[0].ID); {
		case err != nil:
			panic(err)
		case moving:
			time.Sleep(100 * time.Millisecond)
		default:
			regions = regions[1:]
		}
	}
	fmt.Println("scattered")
	// Output: scattered
}
