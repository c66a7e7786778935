package guide

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

func store[R any](w *simtest.World, db *tikvx.Client, t *table.Table[R], record R) error {
	return db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error { return t.Put(ctx, tx, record) })
}

func TestExamplesOfATable(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		w.NoErr(people.Build(ctx, db, table.BuildOptions{}))
		var all []person
		for i := range 21 { // the names and the IDs sort in opposite orders
			all = append(all, person{
				ID: fmt.Sprint(99 - i), Email: fmt.Sprint(i, "@example.com"), Name: fmt.Sprint(10 + i), City: "Oslo",
				Year: 1990 + i%10,
			})
			w.NoErr(signUp(ctx, db, all[i]))
		}
		require.Equal(w, errEmailTaken, signUp(ctx, db, person{ID: "1", Email: all[0].Email}))
		require.ErrorIs(w, signUp(ctx, db, person{ID: all[0].ID}), tikvx.ErrKeyExists)
		found, err := people.Get(ctx, snapshot(w, db), byEmail.Key(all[3].Email))
		w.NoErr(err)
		require.Equal(w, all[3], found)

		first, cursor, err := peopleIn(ctx, snapshot(w, db), "Oslo", "")
		w.NoErr(err)
		second, cursor, err := peopleIn(ctx, snapshot(w, db), "Oslo", cursor)
		w.NoErr(err)
		require.Equal(w, all, slices.Concat(first, second))
		require.Empty(w, cursor)

		born, cursor, err := bornIn(ctx, snapshot(w, db), "Oslo", 1990, "")
		w.NoErr(err)
		require.Equal(w, []person{all[0], all[10], all[20]}, born)
		require.Empty(w, cursor)
	})
}

func TestExamplesOfTags(t *testing.T) {
	tagged := table.Define[person](space, table.ID(ids, "ID"), tagIndex)
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		w.NoErr(tagged.Build(w.Context(), db, table.BuildOptions{}))
		ada, bob := person{ID: "1", Tags: []string{"admin", "staff"}}, person{ID: "2", Tags: []string{"guest"}}
		w.NoErr(errors.Join(store(w, db, tagged, ada), store(w, db, tagged, bob)))
		found, _, err := tagged.Page(w.Context(), snapshot(w, db), table.Query{Range: byTag.With("admin").Range(), Limit: 9})
		w.NoErr(err)
		require.Equal(w, []person{ada}, found)

		w.NoErr(store(w, db, tagged, person{ID: "untagged"}))
		found, _, err = tagged.Page(w.Context(), snapshot(w, db), table.Query{Range: byTag.Range(), Limit: 9})
		w.NoErr(err)
		require.Equal(w, []person{ada, bob}, found)
	})
}

// Half of the transactions change only the second record. A transaction that locked it in its second call would retry.
func TestExamplesOfLockingRecordsFirst(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		w.NoErr(people.Build(w.Context(), db, table.BuildOptions{}))
		w.NoErr(errors.Join(store(w, db, people, person{ID: "1", Email: "a"}), store(w, db, people, person{ID: "2"})))
		keys, attempts := [][]byte{ids.Key("1"), ids.Key("2")}, 0
		for i := range 8 {
			w.Go(fmt.Sprint(i), func(ctx context.Context) error {
				return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					attempts++
					return moveAll(ctx, tx, keys[i%2:], fmt.Sprint("city ", i))
				}, tikvx.Pessimistic())
			})
		}
		w.Wait()
		require.Equal(w, 8, attempts)
	})
}

// Two people move to a city only if it is empty. That is write skew, which shows with and without Build.
func TestExamplesOfWriteSkewInANewTable(t *testing.T) {
	residents := func(build bool) (n int) {
		simulate(t, func(w *simtest.World, db *tikvx.Client) {
			if build {
				w.NoErr(people.Build(w.Context(), db, table.BuildOptions{}))
			}
			for _, id := range []string{"1", "2"} {
				w.Go(id, func(ctx context.Context) error {
					return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
						if found, _, err := peopleIn(ctx, tx, "Oslo", ""); err != nil || len(found) > 0 {
							return err
						}
						return people.Insert(ctx, tx, person{ID: id, Email: id, City: "Oslo"})
					})
				})
			}
			w.Wait()
			found, _, err := peopleIn(w.Context(), snapshot(w, db), "Oslo", "")
			w.NoErr(err)
			n = len(found)
		})
		return n
	}
	require.Equal(t, []int{2, 2}, []int{residents(false), residents(true)})
}

// The steps of the guide add an index, roll back and forward, and remove the index.
func TestExamplesOfADeployment(t *testing.T) {
	next := table.Define[person](space, table.ID(ids, "ID"),
		table.UniqueOn(byEmail, "Email").OmitZero(), table.On(byCity, "City", "Name"), yearIndex)
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		ctx, ada, bob := w.Context(), person{ID: "1", Email: "a"}, person{ID: "2", Email: "b"}
		w.NoErr(errors.Join(store(w, db, next, ada), store(w, db, people, bob)))
		for range 2 {
			require.ErrorIs(w, next.Check(ctx, snapshot(w, db)), table.ErrNotReady)
			w.NoErr(next.Build(ctx, db, table.BuildOptions{}))
			w.NoErr(next.Check(ctx, snapshot(w, db)))
			ada.Year++
			require.ErrorIs(w, store(w, db, people, ada), table.ErrOutdated)
			w.NoErr(people.DropUndeclared(ctx, db))
			w.NoErr(errors.Join(store(w, db, people, ada), store(w, db, next, bob)))
		}
		time.Sleep(time.Minute)
		_, err := db.DeleteRange(ctx, tuple.Space(byYear).Range())
		w.NoErr(errors.Join(err, people.Check(ctx, snapshot(w, db))))
	})
}

func TestExamplesOfTenantsShareOneWait(t *testing.T) {
	declare := func(tenant string, withIndex bool) *table.Table[int] {
		space := tuple.New("tenant").Sub(tenant)
		var indexes []table.Index[int]
		if withIndex {
			indexes = append(indexes, table.Sorted(space.Sub("index"), tuple.Of1[int](space.Sub("index")).Key).Later())
		}
		return table.New(space.Sub("id"), tuple.Of1[int](space.Sub("id")).Key, indexes...)
	}
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		var tenants []*table.Table[int]
		for i := range 10 {
			w.NoErr(store(w, db, declare(fmt.Sprint(i), false), i))
			tenants = append(tenants, declare(fmt.Sprint(i), true))
		}
		begin := time.Now()
		for _, tenant := range tenants {
			ctx, cancel := context.WithCancel(w.Context())
			err := tenant.Build(ctx, db, table.BuildOptions{OnProgress: func(table.Progress) { cancel() }})
			require.ErrorIs(w, err, context.Canceled)
			cancel()
		}
		for _, tenant := range tenants {
			w.NoErr(tenant.Build(w.Context(), db, table.BuildOptions{}))
		}
		require.Less(w, time.Since(begin), 62*time.Second)
	})
}
