package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/core/txn"
)

// lockOrder returns the order in which the clients a, b and c, which begin to wait in this order, get a key that is
// released so long after a has begun.
func lockOrder(t *testing.T, release time.Duration) (order string) {
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		holder := beginLocking(w, db, "k")
		for i, name := range []string{"a", "b", "c"} {
			waiter := w.Client(name)
			w.Go(name, func(ctx context.Context) error {
				time.Sleep(time.Duration(i) * 200 * time.Millisecond)
				return waiter.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					return tx.Statement(ctx, func(ctx context.Context) error {
						err := lockKeys(ctx, tx, "k")
						order += name
						time.Sleep(20 * time.Millisecond)
						return err
					})
				}, tikvx.Pessimistic())
			})
		}
		time.Sleep(release)
		w.NoErr(holder.Rollback(w.Context()))
		w.Wait()
	})
	return order
}

// A store keeps a waiting request for a second at most. A release before the next request arrives goes to the next
// waiter, but the first one keeps its place for the release after that.
func TestStatementKeepsItsPlaceWhenItsWaitIsRenewed(t *testing.T) {
	for late := time.Duration(0); late < 10*time.Millisecond; late += 500 * time.Microsecond {
		order := lockOrder(t, txn.LockWait+late)
		require.Contains(t, []string{"abc", "bac"}, order, "released %v late", late)
	}
	require.Equal(t, "abc", lockOrder(t, txn.LockWait+20*time.Millisecond))
}
