package app_test

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/ports"
)

// Raw keys have no transactions: each key is written independently.
func ExampleClient_Raw() {
	ctx := context.Background()
	db, _, err := embed.Open(sim.Config{RawKeys: true, API: sim.APIV1TTL})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer db.Close(ctx)

	raw := db.Raw()
	if err := raw.Put(ctx, []byte("session/1"), []byte("ada"), tikvx.TTL(time.Hour)); err != nil {
		fmt.Println(err, tikvx.OutcomeOf(err))
	}
	for kv, err := range raw.Scan(ctx, tikvx.Prefix([]byte("session/"))) {
		if err != nil {
			fmt.Println(err)
			break
		}
		fmt.Printf("%s=%s\n", kv.Key, kv.Value)
	}
	// Output:
	// session/1=ada
}

// Renew a session if it still belongs to ada. Then read some sessions, and delete all later sessions.
func ExampleRaw_CompareAndSwap() {
	ctx := context.Background()
	db, _ := openWithSessions(ctx)
	defer db.Close(ctx)
	raw := db.Raw()

	key := []byte("session/07")
	swap, err := raw.CompareAndSwap(ctx, key, []byte("ada"), []byte("ada, renewed"), tikvx.TTL(time.Hour))
	if err != nil {
		fmt.Println(err)
		return
	}
	left, err := raw.TTL(ctx, key)
	fmt.Println(swap.Swapped, left > 59*time.Minute, err)

	pairs, err := raw.BatchGet(ctx, [][]byte{key, []byte("session/99")})
	fmt.Println(len(pairs), "found,", err)
	sessions := tikvx.PrefixRange([]byte("session/"))
	if err := raw.DeleteRange(ctx, []byte("session/08"), sessions.End); err != nil {
		fmt.Println(err)
		return
	}
	it := raw.Iterator(ctx, tikvx.Within(sessions), tikvx.Reverse())
	defer it.Close()
	it.Next()
	fmt.Println("the last one is", string(it.Key()), it.Err())
	// Output:
	// true true <nil>
	// 1 found, <nil>
	// the last one is session/07 <nil>
}

// A key that is named after its content always gets the same value, so the order of its writes does not matter.
func ExampleRaw_With() {
	ctx := context.Background()
	db, _ := openWithSessions(ctx)
	defer db.Close(ctx)

	raw := db.Raw()
	blobs := raw.With(tikvx.Unordered())
	content := []byte("hello")
	fmt.Println(blobs.Put(ctx, fmt.Appendf(nil, "blob/%x", sha256.Sum256(content)), content))
	// Output: <nil>
}

// Read several ranges in one loop. The client requests them concurrently.
func ExampleRaw_ScanRanges() {
	ctx := context.Background()
	db, _ := openWithSessions(ctx)
	defer db.Close(ctx)

	ranges := []tikvx.KeyRange{tikvx.PrefixRange([]byte("session/0")), tikvx.PrefixRange([]byte("session/2"))}
	for kv, err := range db.Raw().ScanRanges(ctx, ranges, tikvx.Limit(2)) {
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(string(kv.Key))
	}
	// Output:
	// session/00
	// session/01
	// session/20
	// session/21
}

// Check that a copy has the same pairs, without transferring them.
func ExampleRaw_Checksum() {
	ctx := context.Background()
	db, _ := openWithSessions(ctx)
	defer db.Close(ctx)
	duplicate, _ := openWithSessions(ctx)
	defer duplicate.Close(ctx)

	a, err := db.Raw().Checksum(ctx, tikvx.KeyRange{})
	b, otherErr := duplicate.Raw().WithParallel(64).Checksum(ctx, tikvx.KeyRange{})
	fmt.Println(a == b, a.Pairs, errors.Join(err, otherErr))
	// Output: true 30 <nil>
}

// A coprocessor plug-in counts keys on the stores, region by region. In the simulator, a plug-in is a function.
func ExampleRaw_Coprocessor() {
	ctx := context.Background()
	db, wall := openWithSessions(ctx)
	defer db.Close(ctx)
	wall.Do(func(w *sim.World) {
		w.InstallPlugin("count", func(pairs []ports.Pair, _ []byte) ([]byte, error) {
			return binary.BigEndian.AppendUint64(nil, uint64(len(pairs))), nil
		})
	})

	var keys uint64
	for answer, err := range db.Raw().Coprocessor(ctx, "count", "*", tikvx.KeyRange{}, nil) {
		if err != nil {
			fmt.Println(err)
			return
		}
		keys += binary.BigEndian.Uint64(answer)
	}
	fmt.Println(keys, "keys")
	// Output: 30 keys
}

// openWithSessions opens a client on a cluster with 30 raw keys.
func openWithSessions(ctx context.Context) (*tikvx.Client, *sim.Wall) {
	db, wall, err := embed.Open(sim.Config{RawKeys: true})
	if err != nil {
		panic(err)
	}
	var pairs []tikvx.KV
	for i := range 30 {
		pairs = append(pairs, tikvx.KV{Key: fmt.Appendf(nil, "session/%02d", i), Value: []byte("ada")})
	}
	if err := db.Raw().BatchPut(ctx, pairs); err != nil {
		panic(err)
	}
	return db, wall
}
