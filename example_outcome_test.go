package tikvx_test

import (
	"context"
	"fmt"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
)

// The answer to a commit is lost, and its caller has no more time. The cluster knows what became of the transaction.
func ExampleClient_ResolveOutcome() {
	db, wall, err := embed.Open(sim.Config{})
	if err != nil {
		panic(err)
	}
	defer db.Close(context.Background())
	wall.Do(func(w *sim.World) { err = w.Script("lose-reply verb=Commit times=9") })
	if err != nil {
		panic(err)
	}
	change := func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte("k"), []byte("v")) }
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	later := context.Background()

	err = db.Update(ctx, change)
	if id, unknown := tikvx.TxnIDOf(err); unknown {
		_, err = db.ResolveOutcome(later, id) // with a context of its own
	}
	fmt.Println(tikvx.OutcomeOf(err))
	// Output: committed
}
