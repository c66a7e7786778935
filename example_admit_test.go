package tikvx_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// budget is a hook that admits as many requests as the channel has room for, and tags each with its table.
type budget chan struct{}

var errRunaway = errors.New("the statement has sent too many requests")

func (b budget) Admit(_ context.Context, _ tikvx.RequestStart, firstKey []byte) (tag []byte, err error) {
	select {
	case b <- struct{}{}:
		table, _, _ := bytes.Cut(firstKey, []byte("/"))
		return table, nil
	default:
		return nil, errRunaway
	}
}

// A query engine stops a runaway statement with a hook that only the statement's snapshot has.
func ExampleHooks() {
	db, _, err := embed.Open(sim.Config{})
	if err != nil {
		panic(err)
	}
	ctx := context.Background()
	defer db.Close(ctx)

	var limit app.AdmitHook = make(budget, 2)
	snap, err := db.Snapshot(ctx, tikvx.Hooks(limit), app.TaskID(42), app.TraceID([]byte("query-7"), app.TraceRequests))
	if err != nil {
		panic(err)
	}
	for _, row := range []string{"orders/1", "orders/2", "orders/3"} {
		_, err := snap.Get(ctx, []byte(row))
		fmt.Println(err, errors.Is(err, errRunaway))
	}
	// Output:
	// tikvx: key not found false
	// tikvx: key not found false
	// tikvx: get: refused by a hook true
}

// A cost has the details for a slow log.
func ExampleCost() {
	db, _, err := embed.Open(sim.Config{})
	if err != nil {
		panic(err)
	}
	ctx := context.Background()
	defer db.Close(ctx)

	var cost tikvx.Cost
	err = db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		if _, err := tx.Lock(ctx, [][]byte{[]byte("orders/1"), []byte("orders/2")}); err != nil {
			return err
		}
		return tx.Put([]byte("orders/1"), []byte("paid"))
	}, tikvx.Pessimistic(), tikvx.ReportCost(&cost))
	if err != nil {
		panic(err)
	}
	fmt.Println(cost.Locking.Keys, "keys locked,", cost.Work.Blocks, "blocks read from disk")
	fmt.Println(cost.Phases.Lock+cost.Phases.Prewrite+cost.Phases.Commit <= cost.Elapsed)
	// Output:
	// 2 keys locked, 0 blocks read from disk
	// true
}
