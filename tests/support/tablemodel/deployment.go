// Package tablemodel deploys a table's indexes on a simulated cluster, and checks a guarantee of package table: "In
// every snapshot whose catalog calls an index ready, that index has exactly the entries of the records."
//
// The tests of package table also use its tables, its invariant and its map of records.
package tablemodel

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/tests/support/simmodel"
)

// MaxRecords is the number of IDs that the writers use. They are decimal numbers from 0.
const MaxRecords = 8

// callTimeout outlasts the wait of a build.
const callTimeout = 3 * time.Minute

// copies has a copy of each record, which the writers store in the same transaction without package table.
var copies = tuple.Of1[string](tuple.New("copy"))

// Run runs old and new writers, two builders that sometimes repair, and a reader, as processes that faults can kill.
// Some runs also have a process that drops the indexes, and some have GC. All calls go through clients from open.
func Run(w *simtest.World, open func(name string) *app.Client) {
	k, db := simmodel.OneOf(w, Kinds...), open("operator")
	for i := range 5 {
		w.NoErr(db.Update(w.Context(), SaveWithCopy(Bare, Record{ID: fmt.Sprint(i), Email: fmt.Sprint("e", i), City: "c0"})))
	}
	w.Always("exact", Exact)
	w.Always("copied", copied)
	d := deployment{w: w, open: open, began: time.Now(), span: 3 * time.Minute}
	if w.Choose(3) == 1 {
		simmodel.ServeGC(w, open)
		d.span = simmodel.GCDelay + time.Minute
	}
	for i, release := range []Table{Bare, Bare, k.Table, k.Table} {
		d.repeat(fmt.Sprint("writer", i), 15, func(ctx context.Context, db *app.Client) error {
			return k.Write(ctx, w, db, release)
		})
	}
	for i := range 2 {
		d.repeat(fmt.Sprint("builder", i), 9, func(ctx context.Context, db *app.Client) error {
			return k.Table.Build(ctx, db, table.BuildOptions{Repair: w.Choose(3) == 1})
		})
	}
	if w.Choose(2) == 1 {
		d.repeat("dropper", 3, Bare.DropUndeclared)
	}
	d.repeat("reader", 12, func(ctx context.Context, db *app.Client) error { return k.Read(ctx, w, db) })
	simmodel.Wait(w, d.span)
	w.Sometimes("a build ends during the faults", k.isReady(w, db, k.Sorted))
	k.FinishBuild(w, db)
}

// deployment starts the processes of a run.
type deployment struct {
	w     *simtest.World
	open  simmodel.Open
	began time.Time
	span  time.Duration
}

// repeat starts a process that calls f until the deployment ends, with pauses that leave time for about the given
// number of calls. Faults can fail any call, but not in every way.
func (d deployment) repeat(name string, calls int, f simmodel.Job) {
	simmodel.Process(d.w, d.open, name, func(ctx context.Context, db *app.Client) error {
		for time.Since(d.began) < d.span {
			time.Sleep(d.span * time.Duration(1+d.w.Choose(8)) / time.Duration(4*calls))
			call, cancel := context.WithTimeout(ctx, callTimeout)
			err := f(call, db)
			cancel()
			if errors.Is(err, table.ErrCorrupt) || errors.Is(err, app.ErrMisuse) {
				return err
			}
		}
		return nil
	})
}

// SaveWithCopy stores a record, and the copy with which [Kind.Read] compares it.
func SaveWithCopy(t Table, r Record) TxnFunc {
	value, _ := json.Marshal(r) // it cannot fail
	return InOrder(Put(t, r), Bypass(copies.Key(r.ID), string(value)))
}

// Write stores or deletes a record through the release t, sometimes slowly. A pessimistic writer locks a record that
// can be newer than its snapshot, or calls Advance before its commit.
func (k Kind) Write(ctx context.Context, w *simtest.World, db *app.Client, t Table) error {
	r := Record{ID: fmt.Sprint(w.Choose(MaxRecords)), City: k.text(w, "c", 3), N: w.Choose(9)}
	if w.Choose(2) == 0 {
		r.Email = k.text(w, "e", 9)
	}
	change := SaveWithCopy(t, r)
	if w.Choose(4) == 1 {
		remove := func(ctx context.Context, tx *app.Txn) error { return t.Delete(ctx, tx, k.Records.Key(r.ID)) }
		change = InOrder(remove, Bypass(copies.Key(r.ID), ""))
	}
	seconds := simmodel.OneOf[time.Duration](w, 0, 0, 0, 0, 0, 3, 20, 75)
	pause := func(context.Context, *app.Txn) error { time.Sleep(seconds * time.Second); return nil }
	read := func(ctx context.Context, tx *app.Txn) error {
		_, err := tx.Exists(ctx, []byte("x"))
		return err
	}
	lock := func(ctx context.Context, tx *app.Txn) error {
		if _, err := tx.GetForUpdate(ctx, k.Records.Key(r.ID)); !errors.Is(err, app.ErrNotFound) {
			return err
		}
		return nil
	}
	switch w.Choose(6) {
	case 1:
		return db.Update(ctx, InOrder(change, pause, Advance), app.Pessimistic())
	case 2:
		return db.Update(ctx, InOrder(read, pause, lock, change, pause), app.Pessimistic())
	}
	return db.Update(ctx, InOrder(change, pause))
}

// text returns one of n words, or two of them if the indexes have several keys for a record.
func (k Kind) text(w *simtest.World, prefix string, n int) string {
	if k.Table == Tagged {
		return fmt.Sprint(prefix, w.Choose(n), " ", prefix, w.Choose(n))
	}
	return fmt.Sprint(prefix, w.Choose(n))
}

// Read compares the pages of the sorted index with the copies.
func (k Kind) Read(ctx context.Context, w *simtest.World, db *app.Client) error {
	return db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
		got, err := k.AllPages(ctx, w, s, table.Query{Range: k.Sorted.Range(), Limit: 3})
		if err != nil {
			return err
		}
		m := Model{}
		for kv, err := range s.Scan(ctx, app.Within(copies.Range())) {
			if err != nil {
				return err
			}
			var r Record
			w.NoErr(json.Unmarshal(kv.Value, &r))
			m[r.ID] = r
		}
		require.Equal(w, m.List(k.SortedWords, AnyWord, false), got, "the pages of an index differ from the records")
		return nil
	})
}

func copied(data map[string][]byte) error {
	for i := range MaxRecords {
		if id := fmt.Sprint(i); !bytes.Equal(data[string(IDs.Key(id))], data[string(copies.Key(id))]) {
			return errors.New("a record differs from its copy")
		}
	}
	return nil
}

// FinishBuild does what an operator does after the faults: it changes each duplicate that Build names. Both indexes
// must then be ready and exact.
func (k Kind) FinishBuild(w *simtest.World, db *app.Client) {
	ctx := w.Context()
	for range MaxRecords {
		err := eventually(w, func() error { return k.Table.Build(ctx, db, table.BuildOptions{}) })
		e, ok := errors.AsType[*app.Error](err)
		if !ok || e.Code != app.ErrKeyExists {
			w.NoErr(err)
			break
		}
		id, err := k.Records.Parse(e.Value)
		w.NoErr(err)
		w.NoErr(eventually(w, func() error { return db.Update(ctx, SaveWithCopy(k.Table, Record{ID: id})) }))
	}
	require.True(w, k.isReady(w, db, k.Sorted) && k.isReady(w, db, k.Unique), "Build has not made the indexes ready")
	var data map[string][]byte
	w.NoErr(eventually(w, func() (err error) {
		data, err = simmodel.Pairs(ctx, db, app.KeyRange{})
		return err
	}))
	w.NoErr(Exact(data))
}

func (k Kind) isReady(w *simtest.World, db *app.Client, index tuple.Of1[string]) bool {
	err := eventually(w, func() error {
		return db.View(w.Context(), func(ctx context.Context, s *app.Snapshot) error {
			_, _, err := k.Table.Page(ctx, s, table.Query{Range: index.Range(), Limit: 1})
			return err
		})
	})
	if !errors.Is(err, table.ErrNotReady) {
		w.NoErr(err)
	}
	return err == nil
}

// eventually repeats f unless its error describes the table.
func eventually(w *simtest.World, f func() error) error {
	return simmodel.Eventually(w, f, app.ErrKeyExists, table.ErrNotReady, table.ErrOutdated, table.ErrCorrupt)
}
