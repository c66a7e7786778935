package app_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
)

// TestMain fails if an example or a test leaves a goroutine running.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// openSimulated opens a client on a simulated cluster in this process; tikvx.Open is for real clusters. Closing the
// client stops the cluster, too.
func openSimulated() *tikvx.Client {
	db, _, err := embed.Open(sim.Config{})
	if err != nil {
		panic(err)
	}
	return db
}

// inVirtualTime calls run with a client on a simulated cluster in virtual time, where long waits take no real time.
func inVirtualTime(run func(ctx context.Context, db *tikvx.Client)) {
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

// putValue writes one key, and returns the commit timestamp.
func putValue(ctx context.Context, db *tikvx.Client, key, value string) tikvx.Timestamp {
	var commit tikvx.Commit
	err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put([]byte(key), []byte(value))
	}, tikvx.ReportCommit(&commit))
	if err != nil {
		fmt.Println(err)
	}
	return commit.TS
}

// fillCart puts n items into ada's cart.
func fillCart(ctx context.Context, db *tikvx.Client, n int) error {
	return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		for i := range n {
			if err := tx.Put(fmt.Appendf(nil, "cart/ada/%05d", i), []byte("book")); err != nil {
				return err
			}
		}
		return nil
	})
}
