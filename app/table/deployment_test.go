package table_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// copies has a copy of each record, which the writers store in the same transaction without the package.
var copies = tuple.Of1[string](tuple.New("copy"))

const (
	deployedRecords = 8
	deploymentTime  = 3 * time.Minute
)

// deployment runs the processes of two releases.
type deployment struct {
	world
	// kind describes the new release.
	kind
	end time.Time
}

// Old and new writers, two builders that sometimes repair, a dropper and a reader run under all faults and kills.
func TestDeploymentUnderFaults(t *testing.T) {
	simtest.Check(t, sim.Config{}, inWorld(func(w world) {
		d := deployment{w, kinds[w.Seed()/2%2], time.Now().Add(deploymentTime)}
		for i := range 5 {
			w.do(saveWithCopy(bare, rec{ID: fmt.Sprint(i), Email: fmt.Sprint("e", i), City: "c0"}))
		}
		w.Always("exact", exact)
		w.Always("copied", copied)
		for i, release := range []recs{bare, bare, d.table, d.table} {
			d.repeat(fmt.Sprint("writer", i), 12*time.Second, func(ctx context.Context, db *app.Client) error {
				return d.write(ctx, db, release)
			})
		}
		for i := range 2 {
			d.repeat(fmt.Sprint("builder", i), 20*time.Second, func(ctx context.Context, db *app.Client) error {
				return d.table.Build(ctx, db, table.BuildOptions{Repair: w.Choose(3) == 1})
			})
		}
		if w.Seed()%2 == 1 {
			d.repeat("dropper", time.Minute, bare.DropUndeclared)
		}
		d.repeat("reader", 15*time.Second, func(ctx context.Context, db *app.Client) error { return db.View(ctx, d.read) })
		w.WaitFor(deploymentTime, 20*time.Minute)
		w.Sometimes("a build ends during the faults", d.isReady(d.sorted))
		d.finishBuild()
	}))
}

// repeat starts a process that calls f until the deployment ends. Faults can fail any call, but not in every way.
func (d deployment) repeat(name string, pause time.Duration, f func(context.Context, *app.Client) error) {
	d.Process(name, func(ctx context.Context, db *app.Client) error {
		for time.Now().Before(d.end) {
			time.Sleep(pause * time.Duration(1+d.Choose(8)) / 4)
			call, cancel := context.WithTimeout(ctx, deploymentTime)
			err := f(call, db)
			if cancel(); errors.Is(err, table.ErrCorrupt) || errors.Is(err, app.ErrMisuse) {
				return err
			}
		}
		return nil
	})
}

func saveWithCopy(t recs, r rec) txnFunc {
	value, _ := json.Marshal(r) // it cannot fail
	return inOrder(put(t, r), bypass(copies.Key(r.ID), string(value)))
}

// write stores or deletes a record, sometimes slowly. A pessimistic writer locks a record that can be newer than its
// snapshot, or calls Advance before its commit.
func (d deployment) write(ctx context.Context, db *app.Client, t recs) error {
	r := rec{ID: fmt.Sprint(d.Choose(deployedRecords)), City: d.text("c", 3), N: d.Choose(9)}
	if d.Choose(2) == 0 {
		r.Email = d.text("e", 9)
	}
	change := saveWithCopy(t, r)
	if d.Choose(4) == 1 {
		remove := func(ctx context.Context, tx *app.Txn) error { return t.Delete(ctx, tx, d.records.Key(r.ID)) }
		change = inOrder(remove, bypass(copies.Key(r.ID), ""))
	}
	seconds := []time.Duration{0, 0, 0, 0, 0, 3, 20, 75}[d.Choose(8)]
	pause := func(context.Context, *app.Txn) error { time.Sleep(seconds * time.Second); return nil }
	switch d.Choose(6) {
	case 1:
		return db.Update(ctx, inOrder(change, pause, advance), app.Pessimistic())
	case 2:
		return db.Update(ctx, inOrder(func(ctx context.Context, tx *app.Txn) error {
			return errorOf(tx.Exists(ctx, []byte("x")))
		}, pause, func(ctx context.Context, tx *app.Txn) error {
			return except(errorOf(tx.GetForUpdate(ctx, d.records.Key(r.ID))), app.ErrNotFound)
		}, change, pause), app.Pessimistic())
	}
	return db.Update(ctx, inOrder(change, pause))
}

// text returns one of n words, or two of them if the indexes have several keys for a record.
func (d deployment) text(prefix string, n int) string {
	if d.table == tagged {
		return fmt.Sprint(prefix, d.Choose(n), " ", prefix, d.Choose(n))
	}
	return fmt.Sprint(prefix, d.Choose(n))
}

func (d deployment) isReady(index tuple.Of1[string]) bool {
	_, _, err := d.table.Page(d.ctx, d.snapshot(), table.Query{Range: index.Range(), Limit: 1})
	d.NoErr(except(err, table.ErrNotReady))
	return err == nil
}

// read compares the pages of an index with the copies.
func (d deployment) read(ctx context.Context, s *app.Snapshot) error {
	got, err := d.allPages(ctx, s, table.Query{Range: d.sorted.Range(), Limit: 3})
	if err != nil {
		return err
	}
	m := model{}
	for kv, err := range s.Scan(ctx, app.Within(copies.Range())) {
		if err != nil {
			return err
		}
		var r rec
		d.NoErr(json.Unmarshal(kv.Value, &r))
		m[r.ID] = r
	}
	require.Equal(d, m.list(d.sortedWords, anyWord, false), got)
	return nil
}

func copied(data map[string][]byte) error {
	for i := range deployedRecords {
		if id := fmt.Sprint(i); !bytes.Equal(data[string(ids.Key(id))], data[string(copies.Key(id))]) {
			return errors.New("a record differs from its copy")
		}
	}
	return nil
}

// finishBuild does what an operator does: it changes each duplicate that Build names.
func (d deployment) finishBuild() {
	for range deployedRecords {
		var e *app.Error
		if err := d.build(d.table); !errors.As(err, &e) || e.Code != app.ErrKeyExists {
			d.NoErr(err)
			break
		}
		id, err := d.records.Parse(e.Value)
		d.NoErr(err)
		d.do(saveWithCopy(d.table, rec{ID: id}))
	}
	require.True(d, d.isReady(d.sorted) && d.isReady(d.unique))
	d.NoErr(exact(d.data()))
}
