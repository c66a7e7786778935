package tikvx_test

import (
	"context"
	"fmt"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
)

// soon runs a function on a simulated cluster whose hours pass in moments.
func soon(run func(ctx context.Context, db *tikvx.Client)) {
	world, err := sim.New(sim.Config{})
	if err != nil {
		panic(err)
	}
	db, _, err := embed.Tasks(world, "example", 0)
	if err != nil {
		panic(err)
	}
	done := false
	world.Go("example", func(*sim.Task) {
		run(context.Background(), db)
		done = true
	})
	world.Run(world.Now().Add(24*time.Hour), func() bool { return done })
}

// Collect garbage once, as a job that a scheduler starts. A dry run tells before what would happen. What snapshots and
// transactions need that are younger than ten minutes stays.
func ExampleAdmin_GC() {
	soon(func(ctx context.Context, db *tikvx.Client) {
		plan, err := db.Admin().GC(ctx, 10*time.Minute, tikvx.DryRun())
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Printf("blocked by %q, %d locks to resolve\n", plan.BlockedBy, plan.Locks)
		report, err := db.Admin().GC(ctx, 10*time.Minute) // takes 100 seconds or more
		fmt.Println(report.Locks, "locks resolved,", err)
	})
	// Output:
	// blocked by "", 0 locks to resolve
	// 0 locks resolved, <nil>
}

// A backup reads one moment for hours, in several processes. Its barrier lives on when one of them ends.
func ExampleAdmin_SetBarrier() {
	ctx, db := context.Background(), cluster()
	defer db.Close(ctx)
	admin := db.Admin()

	at, err := db.Timestamp(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	if err := admin.SetBarrier(ctx, tikvx.Barrier{Name: "backup", TS: at, TTL: 24 * time.Hour}); err != nil {
		fmt.Println(err)
		return
	}
	state, err := admin.GCState(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, b := range state.Barriers {
		fmt.Println(b.Name, "keeps what is needed at", b.TS == at)
	}
	fmt.Println(admin.DeleteBarrier(ctx, "backup"))
	// Output:
	// backup keeps what is needed at true
	// <nil>
}

// Before a collection, find out what it is worth.
func ExampleAdmin_EstimateGarbage() {
	soon(func(ctx context.Context, db *tikvx.Client) {
		for _, price := range []string{"3", "4", "5"} {
			err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
				return tx.Put([]byte("price/tea"), []byte(price))
			})
			if err != nil {
				fmt.Println(err)
				return
			}
		}
		garbage, err := db.Admin().EstimateGarbage(ctx, tikvx.PrefixRange([]byte("price/")), 0)
		fmt.Println(garbage.Versions, "old versions,", garbage.Bytes, "bytes", err)
	})
	// Output: 2 old versions, 20 bytes <nil>
}
