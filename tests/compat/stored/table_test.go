package stored

// The folder "table" has a dump of two tables, from the version that introduced package table. In the first, one index
// is ready, the build of a second has passed 128 of 130 records, and that of a third waits. The second table has an
// optional index, whose name is not ASCII.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

type member struct {
	ID    int
	Email string `json:",omitempty"`
}

var (
	memberIDs    = tuple.Of1[int](tuple.New("members").Sub("id"))
	memberEmails = tuple.Of1[string](tuple.New("members").Sub("email"))
	memberTens   = tuple.Of1[int](tuple.New("members").Sub("tens"))
	memberDigits = tuple.Of1[int](tuple.New("members").Sub("digit"))

	memberIndexes = []table.Index[member]{
		table.Unique(tuple.Space(memberEmails), func(m member) []byte {
			if m.Email == "" {
				return nil
			}
			return memberEmails.Key(m.Email)
		}),
		table.Sorted(tuple.Space(memberTens), func(m member) []byte { return memberTens.Key(m.ID / 10) }).Later(),
		table.Sorted(tuple.Space(memberDigits), func(m member) []byte { return memberDigits.Key(m.ID % 10) }).Later(),
	}

	numberIDs, numberIndex = tuple.Of1[int](tuple.New("numbers")), tuple.Of1[int](tuple.New("caf\u00e9 \U0001fae9"))

	oldNumbers = table.New(tuple.Space(numberIDs), numberIDs.Key)
	numbers    = table.New(tuple.Space(numberIDs), numberIDs.Key,
		table.Sorted(tuple.Space(numberIndex), numberIndex.Key).Later())
)

// members returns the release of the first table that has n indexes.
func members(n int) *table.Table[member] {
	return table.New(tuple.Space(memberIDs), func(m member) []byte { return memberIDs.Key(m.ID) }, memberIndexes[:n]...)
}

func withStoredTables(t *testing.T, test func(*simtest.World, *tikvx.Client, func() *tikvx.Snapshot)) {
	f, err := os.Open(file("table/tables.jsonl"))
	ok(t, err)
	defer f.Close()
	try(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		_, err := dump.Load(w.Context(), db, f, dump.LoadOptions{})
		w.NoErr(err)
		test(w, db, func() *tikvx.Snapshot {
			s, err := db.Snapshot(w.Context())
			w.NoErr(err)
			return s
		})
	})
}

func putRecord[R any](w *simtest.World, db *tikvx.Client, t *table.Table[R], record R) error {
	return db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error { return t.Put(ctx, tx, record) })
}

func TestStoredTableBuildIsContinued(t *testing.T) {
	withStoredTables(t, func(w *simtest.World, db *tikvx.Client, now func() *tikvx.Snapshot) {
		ctx, current := w.Context(), members(3)
		found, err := current.Get(ctx, now(), memberEmails.Key("ada@example.com"))
		equal(t, "by address", fmt.Sprint(found, err), "{7 ada@example.com} <nil>")
		equal(t, "a check", errors.Is(current.Check(ctx, now()), table.ErrNotReady), true)
		equal(t, "an old writer", errors.Is(putRecord(w, db, members(2), member{}), table.ErrOutdated), true)
		err = putRecord(w, db, current, member{1, found.Email})
		equal(t, "a duplicate", table.Taken(err, tuple.Space(memberEmails)), true)

		examined := map[tuple.Space]int{}
		count := func(p table.Progress) { examined[p.Index] = p.Examined }
		w.NoErr(current.Build(ctx, db, table.BuildOptions{OnProgress: count}))
		equal(t, "examined", fmt.Sprint(examined[tuple.Space(memberTens)], examined[tuple.Space(memberDigits)]), "2 130")
		w.NoErr(current.Check(ctx, now()))
		// The same version has returned this cursor after the member 126.
		q := table.Query{Range: memberTens.With(12).Range(), Limit: 9, Cursor: "Am1lbWJlcnMAAnRlbnMAFQwVfg"}
		page, next, err := current.Page(ctx, now(), q)
		equal(t, "the page", fmt.Sprint(page, next == "", err), "[{127 } {128 } {129 }] true <nil>")
	})
}

func TestStoredTableHasAnOptionalIndex(t *testing.T) {
	withStoredTables(t, func(w *simtest.World, db *tikvx.Client, now func() *tikvx.Snapshot) {
		w.NoErr(numbers.Check(w.Context(), now()))
		w.NoErr(putRecord(w, db, oldNumbers, 2))
		equal(t, "dropped", errors.Is(numbers.Check(w.Context(), now()), table.ErrNotReady), true)
	})
}
