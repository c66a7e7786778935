package simtest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// t stands for the parameter of a test function. In a real test file, each example would be the body of a function such
// as TestSeats(t *testing.T).
var t *testing.T

// reserve takes a seat if it is free, and returns its owner.
func reserve(ctx context.Context, db *tikvx.Client, seat, name string) (owner string, err error) {
	return db.UpdateValue(ctx, func(ctx context.Context, tx *tikvx.Txn) (string, error) {
		if owner, err := tx.Get(ctx, []byte(seat)); !errors.Is(err, tikvx.ErrNotFound) {
			return string(owner), err
		}
		return name, tx.Put([]byte(seat), []byte(name))
	})
}

// Two customers reserve the same seat while all faults are enabled.
func ExampleRunBoth() {
	simtest.RunBoth(t, sim.Config{Faults: sim.AllFaults}, func(w *simtest.World, db *tikvx.Client) {
		owners := map[string]bool{}
		for _, name := range []string{"ada", "bob"} {
			w.Go(name, func(ctx context.Context) error {
				for {
					call, cancel := context.WithTimeout(ctx, time.Second)
					owner, err := reserve(call, db, "12A", name)
					cancel()
					if err == nil {
						owners[owner] = true
						return nil
					} // retry after an unknown outcome too: the next call returns the owner
				}
			})
		}
		w.Wait()
		if len(owners) != 1 {
			w.Errorf("the seat was given to %v", owners)
		}
	})
}

// A script injects one specific fault: the reply to the commit is lost.
func ExampleWorld_Script() {
	simtest.Run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		w.Script("lose-reply verb=Commit primary times=100")
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		_, err := reserve(ctx, db, "12A", "ada")
		if tikvx.OutcomeOf(err) != tikvx.Unknown {
			w.Errorf("the outcome is known: %v", err)
		}
		w.Do(func(world *sim.World) { world.Heal() })
		owner, err := reserve(w.Context(), db, "12A", "bob")
		w.NoErr(err)
		if owner != "ada" {
			w.Errorf("the commit took place, but %s has the seat", owner)
		}
	})
}
