package guide

import (
	"context"
	"encoding/json"
	"errors"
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
			w.Strict()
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

func saving(p person) func(context.Context, *tikvx.Client) error {
	return func(ctx context.Context, db *tikvx.Client) error { return savePerson(ctx, db, p) }
}

func noStaleEntry(data map[string][]byte) error {
	for key, value := range data {
		if !byCity.Range().Contains([]byte(key)) {
			continue
		}
		var p person
		if json.Unmarshal(data[string(value)], &p) != nil || string(p.indexKey()) != key {
			return errors.New("an index entry does not match its record")
		}
	}
	return nil
}

// residents reads all people of a city from one snapshot, in pages of two.
func residents(ctx context.Context, db *tikvx.Client, city string) (all []person, err error) {
	s, err := db.Snapshot(ctx)
	var cursor []byte
	for more := err == nil; more; more = cursor != nil {
		var found []person
		found, cursor, err = peopleIn(ctx, s, city, cursor, 2)
		all = append(all, found...)
	}
	return all, err
}

func requireResidents(w *simtest.World, db *tikvx.Client, city string, want ...person) {
	got, err := residents(w.Context(), db, city)
	w.NoErr(err)
	require.Equal(w, want, got)
}

// The names and the IDs of these people sort in opposite orders.
var (
	ada, bob, eve = person{"3", "Ada", "Oslo"}, person{"2", "Bob", "Oslo"}, person{"1", "Eve", "Oslo"}
	movedBob      = person{"2", "Bob", "Rome"}
)

func TestIndexPagesAreSortedAndConsistent(t *testing.T) {
	checkAndSearch(t, sim.Bounds{Reduce: true}, func(w *simtest.World, db *tikvx.Client) {
		w.Always("no stale entry", noStaleEntry)
		for _, p := range []person{ada, bob, eve} {
			w.NoErr(savePerson(w.Context(), db, p))
		}
		var seen []person
		retryingProcess(w, "to-rome", saving(movedBob))
		retryingProcess(w, "to-bern", saving(person{"2", "Bob", "Bern"}))
		retryingProcess(w, "reader", func(ctx context.Context, db *tikvx.Client) (err error) {
			seen, err = residents(ctx, db, "Oslo")
			return err
		})
		w.Wait()
		require.Contains(w, [][]person{{ada, bob, eve}, {ada, eve}}, seen)
		w.Sometimes("the reader needs two pages", len(seen) == 3)
		requireResidents(w, db, "Oslo", ada, eve)
		requireResidents(w, db, "Paris")
	})
}

func TestIndexIsFilledDuringWrites(t *testing.T) {
	checkAndSearch(t, sim.Bounds{Reduce: true}, func(w *simtest.World, db *tikvx.Client) {
		w.Always("no stale entry", noStaleEntry)
		for _, p := range []person{ada, bob, eve} {
			record, err := json.Marshal(p)
			w.NoErr(err)
			put(w, db, people.Key(p.ID), string(record))
		}
		zoe := person{"0", "Zoe", "Rome"}
		retryingProcess(w, "filler", func(ctx context.Context, db *tikvx.Client) error { return fillIndex(ctx, db, 2) })
		retryingProcess(w, "mover", saving(movedBob))
		retryingProcess(w, "adder", saving(zoe))
		w.Wait()
		requireResidents(w, db, "Oslo", ada, eve)
		requireResidents(w, db, "Rome", movedBob, zoe)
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
		w.NoErr(placeOrder(w.Context(), db, "ada", 2, []byte("book")))
		w.Process("shop", func(ctx context.Context, db *tikvx.Client) error {
			w.Sometimes("an order is placed", placeOrder(ctx, db, "ada", 1, []byte("pen")) == nil)
			return nil
		})
		retryingProcess(w, "relay", func(ctx context.Context, db *tikvx.Client) error { return relay(ctx, db, publish) })
		w.Wait()
		if err := placeOrder(w.Context(), db, "ada", 1, []byte("pen")); err != nil {
			require.ErrorIs(w, err, tikvx.ErrKeyExists)
		}
		require.ErrorIs(w, placeOrder(w.Context(), db, "ada", 2, []byte("duplicate")), tikvx.ErrKeyExists)
		w.NoErr(relay(w.Context(), db, publish))
		require.Equal(w, map[string]string{
			tuple.Format(outbox.Key("ada", 1)): "pen", tuple.Format(outbox.Key("ada", 2)): "book",
		}, published)
		w.NoErr(relay(w.Context(), db, func(id string, _ []byte) error { return fmt.Errorf("%s is left", id) }))
	})
}
