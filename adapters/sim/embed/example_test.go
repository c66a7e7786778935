package embed_test

import (
	"context"
	"fmt"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/ports"
)

// This example opens a client on a simulated cluster in the same process. The client works like one from tikvx.Open.
func ExampleOpen() {
	ctx := context.Background()
	db, wall, err := embed.Open(sim.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer db.Close(ctx) // also stops the cluster

	// Do gives access to the cluster itself. Here it splits the only region in two.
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

// This example opens two clients on one cluster, like two processes of an application.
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
	defer reader.Close(ctx) // must be closed before the client from embed.Open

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
