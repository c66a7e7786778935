package guide

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// These are the record and the keys of the recipe savePerson, which the guide had up to release c5a14fba.
type savedPerson struct{ ID, Name, City string }

var (
	savedPeople = tuple.Of1[string](tuple.New("person"))
	savedByCity = tuple.Of3[string, string, string](tuple.New("by-city"))
)

func (p savedPerson) indexKey() []byte { return savedByCity.Key(p.City, p.Name, p.ID) }

// savePerson is that recipe. Without indexed it is the code from before the index.
func savePerson(ctx context.Context, db *tikvx.Client, p savedPerson, indexed bool) error {
	key := savedPeople.Key(p.ID)
	record, _ := json.Marshal(p) // strings cannot fail
	return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		if !indexed {
			return tx.Put(key, record)
		}
		var old savedPerson
		stored, err := tx.Get(ctx, key)
		if err == nil {
			err = errors.Join(json.Unmarshal(stored, &old), tx.Delete(old.indexKey()))
		} else if errors.Is(err, tikvx.ErrNotFound) {
			err = nil
		}
		return errors.Join(err, tx.Put(key, record), tx.Put(p.indexKey(), key))
	})
}

// The steps of CHANGELOG.md remove the entries that fillIndex has left, while savePerson keeps running.
func TestExamplesOfUpgradeFromSavePerson(t *testing.T) {
	people, byCity := savedPeople, savedByCity
	persons := table.New(tuple.Space(people), func(p savedPerson) []byte { return people.Key(p.ID) },
		table.Sorted(tuple.Space(byCity), func(p savedPerson) []byte {
			return tuple.Of2[string, string](byCity).Key(p.City, p.Name)
		}))
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		ada, bob, eve := savedPerson{"3", "Ada", "Oslo"}, savedPerson{"2", "Bob", "Oslo"}, savedPerson{"1", "Eve", "Oslo"}
		w.NoErr(errors.Join(savePerson(ctx, db, ada, true), savePerson(ctx, db, bob, true), savePerson(ctx, db, eve, true)))
		// Old code moves Bob and deletes Eve. fillIndex then adds Bob's new entry, and leaves both old ones.
		bob.City = "Rome"
		w.NoErr(savePerson(ctx, db, bob, false))
		w.NoErr(db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
			return errors.Join(tx.Delete(people.Key(eve.ID)), tx.Put(bob.indexKey(), people.Key(bob.ID)))
		}))

		// The wait passes before the faults begin, so that they strike the batches.
		waiting, cancel := context.WithCancel(ctx)
		err := persons.Build(waiting, db, table.BuildOptions{OnProgress: func(table.Progress) { cancel() }})
		require.ErrorIs(w, err, context.Canceled)
		time.Sleep(61 * time.Second)
		ada.City = "Bern"
		retryingProcess(w, "savePerson", func(ctx context.Context, db *tikvx.Client) error {
			return savePerson(ctx, db, ada, true)
		})
		retryingProcess(w, "builder", func(ctx context.Context, db *tikvx.Client) error {
			return persons.Build(ctx, db, table.BuildOptions{})
		})
		w.Wait()
		want := contents{}
		for _, p := range []savedPerson{ada, bob} {
			want.set(p.indexKey(), string(people.Key(p.ID)))
		}
		got := contents{}
		for kv, err := range snapshot(w, db).Scan(ctx, tikvx.Within(tuple.Space(byCity).Range())) {
			w.NoErr(err)
			got.set(kv.Key, string(kv.Value))
		}
		require.Equal(w, want, got)

		// During the deployment, the table and the recipe change each other's records.
		eve.City, bob.City = "Bern", "Bern"
		w.NoErr(errors.Join(store(w, db, persons, savedPerson{ID: eve.ID}), savePerson(ctx, db, eve, true)))
		w.NoErr(errors.Join(store(w, db, persons, bob), persons.Check(ctx, snapshot(w, db))))
		found, _, err := persons.Page(ctx, snapshot(w, db), table.Query{Range: byCity.With("Bern").Range(), Limit: 9})
		w.NoErr(err)
		require.Equal(w, []savedPerson{ada, bob, eve}, found)
	})
}
