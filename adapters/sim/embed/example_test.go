package embed_test

import (
	"context"
	"fmt"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/ports"
)

// A client on a simulated cluster in the process. It is used like one of tikvx.Open.
func ExampleOpen() {
	ctx := context.Background()
	db, wall, err := embed.Open(sim.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer db.Close(ctx) // ends the cluster, too

	// The cluster itself: this makes two regions of one.
	wall.Do(func(w *sim.World) { w.Split([]byte("user/m")) })

	err = db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		if err := tx.Put([]byte("user/ada"), []byte("1815")); err != nil {
			return err
		}
		return tx.Put([]byte("user/pascal"), []byte("1623"))
	})
	wall.Do(func(w *sim.World) { fmt.Println(len(w.Regions()), "regions,", err) })
	// Output: 2 regions, <nil>
}

// Two clients of one cluster, as two processes of an application would have.
func ExampleClient() {
	ctx := context.Background()
	writer, wall, err := embed.Open(sim.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer writer.Close(ctx)
	reader, err := embed.Client(wall, "reader")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer reader.Close(ctx) // before the client of embed.Open

	if err := writer.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put([]byte("greeting"), []byte("hello"))
	}); err != nil {
		fmt.Println(err)
	}
	v, err := reader.SnapshotAt(tikvx.MaxTimestamp).Get(ctx, []byte("greeting"))
	fmt.Printf("%s %v\n", v, err)
	// Output: hello <nil>
}

// The store applies the first commit, and the connection breaks before the reply arrives. The client retries.
func ExampleOpen_intercept() {
	ctx := context.Background()
	db, wall, err := embed.Open(sim.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer db.Close(ctx)

	commits := 0
	wall.Do(func(w *sim.World) {
		w.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
			if commits++; commits == 1 {
				x.OnReply(func(ports.Reply) { x.Fail(ports.CauseConnection) })
			}
		})
	})

	err = db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put([]byte("greeting"), []byte("hello"))
	})
	wall.Do(func(*sim.World) { fmt.Println(tikvx.OutcomeOf(err), "after a retry:", commits > 1) })
	// Output: committed after a retry: true
}
