package guide

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/tuple"
)

// checkAndSearch runs a test under random faults, and in every order of its tasks.
func checkAndSearch(t *testing.T, bounds sim.Bounds, test simtest.Test) {
	bounds.AllOrders = true
	t.Run("faults", func(t *testing.T) { simtest.Check(t, sim.Config{}, test) })
	t.Run("orders", func(t *testing.T) {
		simtest.Exhaust(t, sim.Config{}, bounds, func(w *simtest.World, db *tikvx.Client) {
			test(w, db)
		})
	})
}

// retryingProcess starts a process that repeats an idempotent function after the errors that faults cause.
func retryingProcess(w *simtest.World, name string, f func(context.Context, *tikvx.Client) error) {
	w.Process(name, func(ctx context.Context, db *tikvx.Client) error {
		for {
			if err := f(ctx, db); !tikvx.Retryable(err) && tikvx.OutcomeOf(err) != tikvx.Unknown {
				return err
			}
		}
	})
}

// The search is not reduced, because it cannot see what has been published.
func TestOutboxPublishesExactlyTheStoredOrders(t *testing.T) {
	bounds := sim.Bounds{Kills: 1}
	if testing.Short() {
		bounds.Kills = 0
	}
	checkAndSearch(t, bounds, func(w *simtest.World, db *tikvx.Client) {
		published := map[string]string{}
		publish := func(id string, message []byte) error {
			published[id] = string(message)
			return nil
		}
		w.NoErr(PlaceOrder(w.Context(), db, "ada", 2, []byte("book")))
		w.Process("shop", func(ctx context.Context, db *tikvx.Client) error {
			w.Sometimes("an order is placed", PlaceOrder(ctx, db, "ada", 1, []byte("pen")) == nil)
			return nil
		})
		retryingProcess(w, "relay", func(ctx context.Context, db *tikvx.Client) error { return Relay(ctx, db, publish) })
		w.Wait()
		if err := PlaceOrder(w.Context(), db, "ada", 1, []byte("pen")); err != nil {
			require.ErrorIs(w, err, tikvx.ErrKeyExists)
		}
		require.ErrorIs(w, PlaceOrder(w.Context(), db, "ada", 2, []byte("duplicate")), tikvx.ErrKeyExists)
		w.NoErr(Relay(w.Context(), db, publish))
		require.Equal(w, map[string]string{
			tuple.Format(outbox.Key("ada", 1)): "pen", tuple.Format(outbox.Key("ada", 2)): "book",
		}, published)
		w.NoErr(Relay(w.Context(), db, func(id string, _ []byte) error { return fmt.Errorf("%s is left", id) }))
	})
}
