package table_test

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

var protocols = flag.Bool("protocols", false, "run the large searches, and those for the planted mistakes")

type rec struct {
	ID, Email, City string
	N               int
}

var (
	ids    = tuple.Of1[string](tuple.New("rec"))
	emails = tuple.Of1[string](tuple.New("email"))
	cities = tuple.Of1[string](tuple.New("city"))

	catalogKey = tuple.Space(ids).Key()

	byCity  = table.Sorted(tuple.Space(cities), func(r rec) []byte { return cities.Key(r.City) })
	byEmail = table.Unique(tuple.Space(emails), func(r rec) []byte {
		if r.Email == "" {
			return nil
		}
		return emails.Key(r.Email)
	})

	// These indexes have an entry for each word of a record's City and Email.
	tags    = tuple.Of1[string](tuple.New("tag"))
	aliases = tuple.Of1[string](tuple.New("alias"))
	byTag   = table.SortedEach(tuple.Space(tags), func(r rec) [][]byte { return wordKeys(tags, r.City) })
	byAlias = table.UniqueEach(tuple.Space(aliases), func(r rec) [][]byte { return wordKeys(aliases, r.Email) })
	tagged  = declare(byTag, byAlias)

	// These are four releases of one table.
	bare, withCity, withEmail, full = declare(), declare(byCity), declare(byEmail), declare(byCity, byEmail)
)

type (
	recs    = *table.Table[rec]
	txnFunc = func(context.Context, *app.Txn) error
)

func declare(indexes ...table.Index[rec]) recs {
	return table.New(tuple.Space(ids), func(r rec) []byte { return ids.Key(r.ID) }, indexes...)
}

func wordKeys(of tuple.Of1[string], text string) (keys [][]byte) {
	for word := range strings.FieldsSeq(text) {
		keys = append(keys, of.Key(word))
	}
	return keys
}

func put(t recs, records ...rec) txnFunc {
	return func(ctx context.Context, tx *app.Txn) error { return t.Put(ctx, tx, records...) }
}

func del(t recs, id string) txnFunc {
	return func(ctx context.Context, tx *app.Txn) error { return t.Delete(ctx, tx, ids.Key(id)) }
}

// bypass writes a key without the package. An empty value deletes it.
func bypass(key []byte, value string) txnFunc {
	return func(_ context.Context, tx *app.Txn) error {
		if value == "" {
			return tx.Delete(key)
		}
		return tx.Put(key, []byte(value))
	}
}

// inOrder returns a function that calls each function, until one fails.
func inOrder(fs ...txnFunc) txnFunc {
	return func(ctx context.Context, tx *app.Txn) (err error) {
		for i := 0; i < len(fs) && err == nil; i++ {
			err = fs[i](ctx, tx)
		}
		return err
	}
}

func advance(ctx context.Context, tx *app.Txn) error { return errorOf(tx.Advance(ctx)) }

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
	return stateIn(data[string(catalogKey)], tuple.New(index))
}

// stateIn returns the state of an index in a stored catalog, or "".
func stateIn(catalog []byte, index tuple.Space) string {
	var c struct {
		Indexes map[string]struct{ State string }
	}
	_ = json.Unmarshal(catalog, &c) // a missing catalog lists nothing
	return c.Indexes[index.String()].State
}

// exact is the invariant, written without the package: a ready index has exactly the entries of the records.
func exact(data map[string][]byte) error {
	for _, ix := range []struct {
		records, space tuple.Of1[string]
		unique         bool
		words          func(rec) []string
	}{
		{ids, cities, false, cityOf}, {ids, emails, true, emailOf},
		{ids, tags, false, tagsOf}, {ids, aliases, true, aliasesOf},
		{userIDs, userCities, false, cityOf}, {userIDs, userEmails, true, emailOf},
	} {
		if stateIn(data[string(tuple.Space(ix.records).Key())], tuple.Space(ix.space)) != "ready" {
			continue
		}
		want, got := map[string]string{}, map[string]string{}
		for key, value := range data {
			if ix.space.Range().Contains([]byte(key)) {
				got[key] = string(value)
			}
			if !ix.records.Range().Contains([]byte(key)) {
				continue
			}
			var r rec
			if err := json.Unmarshal(value, &r); err != nil {
				return err
			}
			for _, word := range ix.words(r) {
				entry := string(tuple.Of2[string, string](ix.space).Key(word, r.ID))
				if ix.unique {
					entry = string(ix.space.Key(word))
				}
				if other := want[entry]; other != "" && other != key {
					return fmt.Errorf("wrong index: two records have the key %q", entry)
				}
				want[entry] = key
			}
		}
		if !maps.Equal(want, got) {
			return fmt.Errorf("wrong index: it has %q, not %q", got, want)
		}
	}
	return nil
}

// These functions return the words under which each index lists a record.
func idOf(r rec) []string   { return []string{r.ID} }
func cityOf(r rec) []string { return []string{r.City} }
func emailOf(r rec) []string {
	return slices.DeleteFunc([]string{r.Email}, func(s string) bool { return s == "" })
}
func tagsOf(r rec) []string    { return strings.Fields(r.City) }
func aliasesOf(r rec) []string { return strings.Fields(r.Email) }

// kind is a table with a sorted index of City and a unique index of Email, and the words that these indexes list.
type kind struct {
	table                    recs
	records, sorted, unique  tuple.Of1[string]
	sortedWords, uniqueWords func(rec) []string
}

// kinds has a table with one key for a record in each index, and one with several.
var kinds = []kind{{full, ids, cities, emails, cityOf, emailOf}, {tagged, ids, tags, aliases, tagsOf, aliasesOf}}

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
