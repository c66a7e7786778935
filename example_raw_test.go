package tikvx_test

import (
	"context"
	"fmt"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
)

// Compare-and-swap implements a lease that its owner must renew.
func ExampleRaw_lease() {
	ctx := context.Background()
	db, _, err := embed.Open(sim.Config{RawKeys: true, API: sim.APIV1TTL})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer db.Close(ctx)

	locks := db.Raw()
	for _, owner := range []string{"one", "two"} {
		swap, err := locks.PutIfAbsent(ctx, []byte("leader"), []byte(owner), tikvx.TTL(10*time.Second))
		if err != nil {
			fmt.Println(err, tikvx.OutcomeOf(err))
			return
		}
		fmt.Printf("%s: %t %q\n", owner, swap.Swapped, swap.Previous)
	}
	// Output:
	// one: true ""
	// two: false "one"
}

// A program can check its data against the client's size limits before it writes anything.
func ExampleWithLimits_raw() {
	ctx := context.Background()
	db, _, err := embed.Open(sim.Config{RawKeys: true}, tikvx.WithLimits(tikvx.Limits{Value: 1 << 20}))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer db.Close(ctx)

	raw := db.Raw().Limits()
	fmt.Println("raw key:", raw.Key, "raw value:", raw.Value)
	fmt.Println("transactional key:", db.Limits().Key)
	// Output:
	// raw key: 65535 raw value: 1048576
	// transactional key: 7279
}
