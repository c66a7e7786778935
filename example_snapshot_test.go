package tikvx_test

import (
	"context"
	"fmt"

	"github.com/tikvx/tikvx"
)

// A read passes the lock of a transaction that is being written, and does not ask what became of it.
func ExampleReadCommitted() {
	ctx, db := context.Background(), cluster()
	defer db.Close(ctx)
	if err := db.Update(ctx, setting("total", "old")); err != nil {
		panic(err)
	}
	writer, err := db.Begin(ctx, tikvx.Pipelined())
	if err != nil {
		panic(err)
	}
	defer writer.Rollback(ctx)
	if err := writer.Put([]byte("total"), []byte("new")); err != nil {
		panic(err)
	}
	if err := writer.Flush(ctx); err != nil { // the key is locked now
		panic(err)
	}

	var cost tikvx.Cost
	snap, err := db.Snapshot(ctx, tikvx.ReadCommitted(), tikvx.ReportCost(&cost))
	if err != nil {
		panic(err)
	}
	v, err := snap.Get(ctx, []byte("total"))
	fmt.Printf("%s %v; requests: %d, locks met: %d\n", v, err, cost.Requests, cost.Locks)
	// Output: old <nil>; requests: 1, locks met: 0
}

// A key that is read again and again costs one request.
func ExampleCacheReads() {
	ctx, db := context.Background(), cluster()
	defer db.Close(ctx)
	if err := db.Update(ctx, setting("currency", "EUR")); err != nil {
		panic(err)
	}

	var cost tikvx.Cost
	snap, err := db.Snapshot(ctx, tikvx.CacheReads(), tikvx.ReportCost(&cost))
	if err != nil {
		panic(err)
	}
	for range 3 {
		v, err := snap.Get(ctx, []byte("currency"))
		fmt.Printf("%s %v; requests: %d\n", v, err, cost.Requests)
	}
	// Output:
	// EUR <nil>; requests: 1
	// EUR <nil>; requests: 1
	// EUR <nil>; requests: 1
}
