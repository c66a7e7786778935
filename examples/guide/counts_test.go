package guide

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

func countersMatchRecords(data map[string][]byte) error {
	excess := map[string]int{}
	for key, value := range data {
		if city, err := populations.Parse([]byte(key)); err == nil {
			n, _ := strconv.Atoi(string(value))
			excess[city] += n
		}
		var p person
		if ids.Range().Contains([]byte(key)) && json.Unmarshal(value, &p) == nil {
			excess[p.City]--
		}
	}
	for city, n := range excess {
		if n != 0 {
			return fmt.Errorf("the counter of %s is off by %d", city, n)
		}
	}
	return nil
}

func requirePopulation(w *simtest.World, db *tikvx.Client, city string, want int) {
	s := snapshot(w, db)
	scanned, err := CountIn(w.Context(), s, city)
	w.NoErr(err)
	counted, err := population(w.Context(), s, city)
	w.NoErr(err)
	require.Equal(w, []int{want, want}, []int{scanned, counted}, city)
}

// All processes write the same person, and repeat their calls after kills and unknown outcomes.
func TestCountersAlwaysMatchRecords(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		w.NoErr(PutPerson(w.Context(), db, person{ID: "1", City: "Rome"}))
		w.Always("the counters match the records", countersMatchRecords)
		for _, city := range []string{"Bern", "Oslo"} {
			retryingProcess(w, city, func(ctx context.Context, db *tikvx.Client) error {
				return PutPerson(ctx, db, person{ID: "1", City: city})
			})
		}
		retryingProcess(w, "eraser", func(ctx context.Context, db *tikvx.Client) error {
			return DeletePerson(ctx, db, "1")
		})
		w.Wait()
		w.NoErr(PutPerson(w.Context(), db, person{ID: "1", City: "Oslo"}))
		requirePopulation(w, db, "Bern", 0)
		requirePopulation(w, db, "Oslo", 1)
	})
}

// The transactions read before they lock, as PutPerson does, and half of them move a person in the opposite direction.
func TestWritersOfCountersTakeTurnsWithoutRetries(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		attempts := 0
		for i := range 8 {
			w.Go(fmt.Sprint(i), func(ctx context.Context) error {
				return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					attempts++
					if _, err := tx.Exists(ctx, ids.Key(fmt.Sprint(i))); err != nil {
						return err
					}
					step := i%2*2 - 1
					return addToPopulations(ctx, tx, map[string]int{"Bern": step, "Oslo": -step})
				}, tikvx.Pessimistic())
			})
		}
		w.Wait()
		require.Equal(w, 8, attempts)
		requirePopulation(w, db, "Oslo", 0)
	})
}

func TestRejectedWritesLeaveTheCounters(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		ctx, ada := w.Context(), person{ID: "1", Email: "a", City: "Oslo"}
		w.NoErr(errors.Join(PutPerson(ctx, db, ada), PutPerson(ctx, db, person{ID: "2", City: "Oslo Nord"})))
		require.ErrorIs(w, PutPerson(ctx, db, person{ID: "3", Email: "a", City: "Oslo"}), tikvx.ErrKeyExists)
		require.ErrorIs(w, PutPerson(ctx, db, person{ID: "1", Email: "a", City: "\xff"}), tikvx.ErrMisuse)
		put(w, db, populations.Key("Bern"), "many")
		require.ErrorIs(w, PutPerson(ctx, db, person{ID: "1", Email: "a", City: "Bern"}), strconv.ErrSyntax)
		requirePopulation(w, db, "Oslo", 1)
		requirePopulation(w, db, "\xff", 0)
	})
}

func TestCountFailsUnlessItsIndexIsReady(t *testing.T) {
	earlier := table.New(tuple.Space(ids), func(p person) []byte { return ids.Key(p.ID) })
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		w.NoErr(store(w, db, earlier, person{ID: "1", City: "Oslo"}))
		_, err := CountIn(w.Context(), snapshot(w, db), "Oslo")
		require.ErrorIs(w, err, table.ErrNotReady)
	})
}
