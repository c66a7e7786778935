package tikvx_test

import (
	"context"
	"fmt"
	"time"

	"github.com/tikvx/tikvx"
)

// A batch job in another zone limits its load on each store, and compresses what it sends.
func ExampleWithStoreLimit() {
	cluster := startServers()
	defer cluster.Close()

	ctx := context.Background()
	db, err := tikvx.Open(ctx, []string{cluster.PD()},
		tikvx.WithStoreLimit(32), tikvx.WithConnections(2), tikvx.WithCompression(),
		tikvx.WithKeepalive(30*time.Second, 10*time.Second))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer db.Close(ctx)

	err = db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put([]byte("report/today"), []byte("done"))
	}, tikvx.LowPriority())
	fmt.Println(err)
	// Output: <nil>
}

// A single key needs no snapshot, and so no timestamp from PD.
func ExampleClient_get() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)

	err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte("motd"), []byte("hello")) })
	if err != nil {
		fmt.Println(err)
		return
	}
	value, err := db.Get(ctx, []byte("motd"))
	fmt.Printf("%s %v\n", value, err)
	// Output: hello <nil>
}

// A read that must be fast asks another voter when a replica has not responded within 50 ms.
func ExampleAttemptTimeout() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)

	err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte("price/tea"), []byte("3")) })
	if err != nil {
		fmt.Println(err)
		return
	}
	err = db.View(ctx, func(ctx context.Context, snap *tikvx.Snapshot) error {
		price, err := snap.Get(ctx, []byte("price/tea"))
		fmt.Printf("%s\n", price)
		return err
	}, tikvx.AttemptTimeout(50*time.Millisecond), tikvx.VotersOnly())
	if err != nil {
		fmt.Println(err)
	}
	// Output: 3
}
