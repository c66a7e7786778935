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
		var all []person
		for i := range 21 { // the names and the IDs sort in opposite orders
			all = append(all, person{fmt.Sprint(99 - i), fmt.Sprint(i, "@example.com"), fmt.Sprint(10 + i), "Oslo", 1990})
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

		require.ErrorIs(w, relocate(ctx, db, "unknown", "Rome"), tikvx.ErrNotFound)
		w.NoErr(relocate(ctx, db, all[3].Email, "Rome"))
		first, _, err = peopleIn(ctx, snapshot(w, db), "Rome", "")
		require.True(w, err == nil && len(first) == 1 && first[0].ID == all[3].ID)
	})
}

// The steps of the guide add an index, roll back and forward, and remove the index.
func TestExamplesOfADeployment(t *testing.T) {
	next := table.New(tuple.Space(ids), func(p person) []byte { return ids.Key(p.ID) }, append(indexes, yearIndex)...)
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
