package main

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"github.com/tikv/client-go/v2/testutils"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
)

// openMock returns a client of a new mock store, whose regions are split at these keys.
func openMock(splits ...[]byte) *txnkv.Client {
	client, cluster, pd, err := testutils.NewMockTiKV("", nil)
	ok(err)
	_, regions, peers := testutils.BootstrapWithMultiRegions(cluster, splits...)
	show("mock bootstrap", len(regions), len(peers))
	return &txnkv.Client{KVStore: must(tikv.NewTestTiKVStore(client, pd, nil, nil, 0))}
}

// runMock makes the calls of a program's tests on the mock store.
func runMock([]string) {
	goroutines := runtime.NumGoroutine()
	c := openMock() // client-go's newer mock panics if the bounds of a reverse scan are in different regions
	for seed := range *seeds {
		randomTxn(c, seed, false) // client-go's mock ignores SetKeyOnly; the module's omits values, as TiKV does
	}
	commitCallbacks(c)
	ok(c.Close())

	c = openMock([]byte("c"), []byte("dm"), []byte("g"))
	s := txnStore{c}
	s.reset(baseline)
	for _, r := range extremeSpans() {
		showChanges(s, "mock delete range "+r.name, timeLimit(false), func(ctx context.Context) error {
			_, err := c.DeleteRange(ctx, r.start, r.end, 1)
			return err
		})
	}
	mockGC(c)

	show("mock close", c.Close())
	_, err := c.Begin()
	show("mock begin after close", err)
	for end := time.Now().Add(blockedAfter); runtime.NumGoroutine() > goroutines && time.Now().Before(end); {
		<-time.After(10 * time.Millisecond)
	}
	show("mock goroutines after close", runtime.NumGoroutine() > goroutines)
}

// mockGC collects garbage up to the present, and then reads a version that a real cluster would drop.
func mockGC(c *txnkv.Client) {
	before := now(c)
	txnStore{c}.reset(nil)
	safePoint := now(c)
	for _, target := range []named[uint64]{{"a small number", 100}, {"now", safePoint}, {"an earlier time", before}} {
		show("mock GC up to "+target.name, start(func() any {
			reached, err := c.GC(ctx, target.value)
			return fmt.Sprint(reached == target.value, reached == safePoint, describe(err))
		}).within(timeLimit(false)))
	}
	value, err := get(c.GetSnapshot(before), []byte("a"))
	show("mock read below the safe point", value, err)
}
