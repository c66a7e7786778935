package table_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/tests/support/tablemodel"
)

var protocols = flag.Bool("protocols", false, "run the large searches, and those for the planted mistakes")

// The tests share their tables with the model of a deployment.
type (
	rec     = tablemodel.Record
	recs    = tablemodel.Table
	txnFunc = tablemodel.TxnFunc
)

var (
	ids, emails, cities = tablemodel.IDs, tablemodel.Emails, tablemodel.Cities
	tags, aliases       = tablemodel.Tags, tablemodel.Aliases
	byCity, byEmail     = tablemodel.ByCity, tablemodel.ByEmail
	byTag, byAlias      = tablemodel.ByTag, tablemodel.ByAlias

	catalogKey = tuple.Space(ids).Key()

	// These are five releases of one table.
	bare, full, tagged  = tablemodel.Bare, tablemodel.Full, tablemodel.Tagged
	withCity, withEmail = declare(byCity), declare(byEmail)

	declare, exact   = tablemodel.Declare, tablemodel.Exact
	put, bypass      = tablemodel.Put, tablemodel.Bypass
	inOrder, advance = tablemodel.InOrder, tablemodel.Advance
)

func del(t recs, id string) txnFunc {
	return func(ctx context.Context, tx *app.Txn) error { return t.Delete(ctx, tx, ids.Key(id)) }
}

func becomePessimistic(_ context.Context, tx *app.Txn) error { return tx.Configure(app.Pessimistic()) }

func errorOf[T any](_ T, err error) error { return err }

// except returns err, or nil if it matches one of the allowed errors.
func except(err error, allowed ...error) error {
	if slices.ContainsFunc(allowed, func(target error) bool { return errors.Is(err, target) }) {
		return nil
	}
	return err
}

// stateOf returns the state of the index with the given one-element name, or "".
func stateOf(data map[string][]byte, index string) string {
	return tablemodel.StateIn(data[string(catalogKey)], tuple.New(index))
}

// world is a simulated cluster with a client.
type world struct {
	*simtest.World
	ctx context.Context
	db  *app.Client
}

func inWorld(test func(world)) simtest.Test {
	return func(w *simtest.World, db *app.Client) { test(world{w, w.Context(), db}) }
}

// run runs a test once, without random faults.
func run(t *testing.T, test func(world)) { runOn(t, sim.Config{}, test) }

func runOn(t *testing.T, cfg sim.Config, test func(world)) {
	t.Helper()
	for _, f := range tryOnce(t, cfg, test) {
		t.Errorf("%v\n%s", f, f.Trace)
	}
}

func tryOnce(t *testing.T, cfg sim.Config, test func(world)) []simtest.Failure {
	return simtest.Try(t, cfg, 1, inWorld(test)).Failures
}

// with returns the world with another client, which commits like that of a real cluster.
func (w world) with(name string, opts ...app.ClientOption) world {
	w.db = w.Client(name, append(opts, app.FastCommits())...)
	return w
}

func (w world) try(f txnFunc, opts ...app.TxnOption) error { return w.db.Update(w.ctx, f, opts...) }

// do commits a transaction for each function.
func (w world) do(fs ...txnFunc) {
	for _, f := range fs {
		w.NoErr(w.try(f))
	}
}

// begin returns a transaction that has run f.
func (w world) begin(f txnFunc, opts ...app.TxnOption) *app.Txn {
	tx, err := w.db.Begin(w.ctx, opts...)
	w.NoErr(err)
	w.NoErr(f(w.ctx, tx))
	return tx
}

func (w world) snapshot() *app.Snapshot {
	s, err := w.db.Snapshot(w.ctx)
	w.NoErr(err)
	return s
}

func (w world) data() map[string][]byte {
	data := map[string][]byte{}
	for kv, err := range w.snapshot().Scan(w.ctx) {
		w.NoErr(err)
		data[string(kv.Key)] = kv.Value
	}
	return data
}

// requireReady checks that an index is ready and exact.
func (w world) requireReady(index string) {
	data := w.data()
	require.Equal(w, "ready", stateOf(data, index))
	w.NoErr(exact(data))
}

// refuses checks that f fails with the given error and writes nothing, even if its transaction commits.
func (w world) refuses(want error, f txnFunc) (err error) {
	before := w.data()
	w.do(func(ctx context.Context, tx *app.Txn) error { err = f(ctx, tx); return nil })
	require.ErrorIs(w, err, want)
	require.Equal(w, before, w.data())
	return err
}

// keyOf returns the Key of an error.
func (w world) keyOf(err error) []byte {
	var e *app.Error
	require.ErrorAs(w, err, &e)
	return e.Key
}

// fill stores n records of the city "a", with the IDs 000000, 000001 and so on.
func (w world) fill(t recs, n int) {
	var all []rec
	for i := range n {
		all = append(all, rec{ID: fmt.Sprintf("%06d", i), City: "a"})
	}
	for some := range slices.Chunk(all, 1000) {
		w.do(put(t, some...))
	}
}

func (w world) build(t recs) error  { return t.Build(w.ctx, w.db, table.BuildOptions{}) }
func (w world) repair(t recs) error { return t.Build(w.ctx, w.db, table.BuildOptions{Repair: true}) }
func (w world) check(t recs) error  { return t.Check(w.ctx, w.snapshot()) }

// buildUntil cancels a build at the first report for which stop returns true.
func (w world) buildUntil(t recs, repair bool, stop func(table.Progress) bool) {
	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()
	require.ErrorIs(w, t.Build(ctx, w.db, table.BuildOptions{Repair: repair, OnProgress: func(p table.Progress) {
		if stop(p) {
			cancel()
		}
	}}), app.ErrCancelled)
}

// startBuild leaves the new indexes of a table in their wait.
func (w world) startBuild(t recs) { w.buildUntil(t, false, func(table.Progress) bool { return true }) }

func (w world) inCity(t recs, city string) ([]rec, error) {
	found, _, err := t.Page(w.ctx, w.snapshot(), table.Query{Range: cities.With(city).Range(), Limit: 1000})
	return found, err
}

// collect returns the records of a scan that must succeed.
func (w world) collect(seq iter.Seq2[rec, error]) (all []rec) {
	for r, err := range seq {
		w.NoErr(err)
		all = append(all, r)
	}
	return all
}

// background starts f, and returns a function that waits for its result.
func background(f func() error) (wait func() error) {
	done := make(chan error, 1)
	go func() { done <- f() }()
	return func() error { return <-done }
}
