package table_test

import (
	"context"
	"encoding/base64"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/tests/support/tablemodel"
)

type (
	model = tablemodel.Model
	kind  = tablemodel.Kind
)

func idOf(r rec) []string { return []string{r.ID} }

func equalTo(word string) func(string) bool { return func(other string) bool { return other == word } }

func hasDuplicate(m model, k kind) bool {
	for _, r := range m {
		for _, word := range k.UniqueWords(r) {
			if len(m.List(k.UniqueWords, equalTo(word), false)) > 1 {
				return true
			}
		}
	}
	return false
}

// A script is drawn before its run, because rapid must draw on the test's goroutine.
type (
	scriptTxn struct {
		Option int
		Calls  []scriptCall
	}
	scriptCall struct {
		Verb    string
		Records []rec
		// The other fields describe the reads that follow the call.
		Word         string
		Range, Limit int
		Reverse      bool
	}
)

const notUTF8 = "\xff"

var tooLong = strings.Repeat("x", 8000)

func drawCall(t *rapid.T, k kind) scriptCall {
	word := rapid.SampledFrom([]string{"a", "b", "", "a\x00", "a\x00b", "ab", "é", "\U0010ffff"})
	text := func(t *rapid.T, label string, most int) string {
		if k.Table != tagged {
			return word.Draw(t, label)
		}
		return strings.Join(rapid.SliceOfN(word, 0, most).Draw(t, label), " ")
	}
	record := rapid.Custom(func(t *rapid.T) rec {
		r := rec{ID: word.Draw(t, "ID"), Email: text(t, "email", 2), City: text(t, "city", 4)}
		r.N = rapid.IntRange(0, 9).Draw(t, "n")
		switch rapid.IntRange(0, 40).Draw(t, "defect") {
		case 21:
			r.ID = notUTF8
		case 22:
			r.City = notUTF8
		case 23:
			r.Email = tooLong
		}
		return r
	})
	return scriptCall{
		Verb:    rapid.SampledFrom([]string{"put", "insert", "update", "nested", "delete", "put"}).Draw(t, "verb"),
		Records: rapid.SliceOfN(record, 1, 3).Draw(t, "records"),
		Word:    word.Draw(t, "word"), Range: rapid.IntRange(0, 4).Draw(t, "range"),
		Limit: rapid.SampledFrom([]int{1, 2, 3, math.MaxInt}).Draw(t, "limit"), Reverse: rapid.Bool().Draw(t, "reverse"),
	}
}

// One caller makes random calls, with awkward strings, and ignores those that fail.
func TestCallsAgainstMap(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		k := tablemodel.Kinds[rapid.IntRange(0, 1).Draw(rt, "kind")]
		script := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) scriptTxn {
			calls := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) scriptCall { return drawCall(t, k) }), 1, 4)
			return scriptTxn{rapid.IntRange(0, 3).Draw(t, "option"), calls.Draw(t, "calls")}
		}), 5, 20).Draw(rt, "script")
		cfg := sim.Config{Splits: [][]byte{k.Unique.Key("a"), ids.Key("ab")}}
		for _, f := range tryOnce(t, cfg, func(w world) {
			w.Always("exact", exact)
			m := model{}
			for _, s := range script {
				m = s.run(w, k, m)
			}
		}) {
			rt.Fatalf("%v\n%s", f, f.Trace)
		}
	})
}

// run runs the transaction, and returns the model after it.
func (s scriptTxn) run(w world, k kind, before model) model {
	tx := w.begin(inOrder(), []app.TxnOption{nil, app.Pessimistic(), app.Serializable(), app.CacheTxnReads()}[s.Option])
	m, clash := before, false // clash is set once a call has made a duplicate, which the commit may be the first to see
	for _, c := range s.Calls {
		next := maps.Clone(m)
		invalid, err := c.apply(w.ctx, k.Table, tx, next)
		if err != nil {
			require.True(w, invalid || (clash || hasDuplicate(next, k)) && table.Taken(err, tuple.Space(k.Unique)), "%v", err)
		} else {
			require.False(w, invalid)
			m, clash = next, clash || hasDuplicate(next, k)
		}
		if !clash {
			c.compareReads(w, k, tx, m)
		}
	}
	if _, err := tx.Commit(w.ctx); err != nil {
		require.True(w, clash && table.Taken(err, tuple.Space(k.Unique)), "%v", err)
		m = before
	}
	require.False(w, hasDuplicate(m, k))
	s.Calls[0].compareReads(w, k, w.snapshot(), m)
	w.NoErr(w.check(k.Table))
	return m
}

// apply makes the call on the transaction and on the model. It reports whether the call must fail.
func (c scriptCall) apply(ctx context.Context, t recs, tx *app.Txn, m model) (invalid bool, _ error) {
	records := c.Records
	if c.Verb == "update" || c.Verb == "nested" {
		records = records[:1]
	}
	var keys [][]byte
	for _, r := range records {
		_, exists := m[r.ID]
		if keys, m[r.ID] = append(keys, ids.Key(r.ID)), r; c.Verb == "delete" {
			delete(m, r.ID)
			continue
		}
		invalid = invalid || r.ID == notUTF8 || r.City == notUTF8 || r.Email == tooLong ||
			c.Verb == "insert" && exists || (c.Verb == "update" || c.Verb == "nested") && !exists
	}
	switch c.Verb {
	case "put":
		return invalid, t.Put(ctx, tx, records...)
	case "insert":
		return invalid, t.Insert(ctx, tx, records...)
	case "delete":
		return invalid, t.Delete(ctx, tx, keys...)
	}
	return invalid, t.Update(ctx, tx, keys[0], func(r *rec) error {
		if *r = records[0]; c.Verb == "nested" {
			return t.Put(ctx, tx, rec{ID: r.ID, City: "nested"})
		}
		return nil
	})
}

// query returns the call's query, with the records that it must find.
func (c scriptCall) query(k kind, m model) (table.Query, []rec) {
	q, words, keep := table.Query{Limit: c.Limit, Reverse: c.Reverse}, k.SortedWords, tablemodel.AnyWord
	switch c.Range {
	case 0:
		q.Range, words = tuple.Space(ids).Range(), idOf
	case 1:
		q.Range, keep = k.Sorted.With(c.Word).Range(), equalTo(c.Word)
	case 2:
		q.Range, keep = k.Sorted.Range(tuple.Through(c.Word)), func(word string) bool { return word <= c.Word }
	case 3:
		q.Range, keep = k.Sorted.Range(tuple.After(c.Word)), func(word string) bool { return word > c.Word }
	case 4:
		q.Range, words = k.Unique.Range(tuple.Prefix(c.Word)), k.UniqueWords
		keep = func(word string) bool { return strings.HasPrefix(word, c.Word) }
	}
	return q, m.List(words, keep, c.Reverse)
}

func (c scriptCall) compareReads(w world, k kind, r app.Reader, m model) {
	q, want := c.query(k, m)
	got, err := k.AllPages(w.ctx, w, r, q)
	w.NoErr(err)
	require.Equal(w, want, got)
	require.Equal(w, want[:min(len(want), q.Limit)], w.collect(k.Table.Scan(w.ctx, r, q)))

	keep := func(r rec) bool { return r.ID != c.Word && (len(r.City)+len(r.Email)+c.Limit)%3 != 0 }
	require.Equal(w, filtered(want, keep), slices.Concat(w.filteredPages(k.Table, r, q, keep)...))

	forged := [][]byte{ids.Key(c.Word), k.Sorted.Key(c.Word), k.Unique.Key(c.Word)}
	for _, key := range forged {
		q.Cursor = base64.RawURLEncoding.EncodeToString(key)
		got, _, err = k.Table.Page(w.ctx, r, q)
		w.NoErr(except(err, table.ErrCursor))
		require.False(w, slices.ContainsFunc(got, func(r rec) bool { return !slices.Contains(want, r) }))
	}

	keys := [][]byte{ids.Key(c.Word), k.Unique.Key(c.Word)}
	batch, err := k.Table.BatchGet(w.ctx, r, keys)
	w.NoErr(err)
	for i, words := range []func(rec) []string{idOf, k.UniqueWords} {
		found, err := k.Table.Get(w.ctx, r, keys[i])
		if owners := m.List(words, equalTo(c.Word), false); len(owners) == 0 {
			require.True(w, errors.Is(err, app.ErrNotFound) && batch[i] == nil, "%v", err)
		} else {
			require.True(w, err == nil && found == owners[0] && *batch[i] == found, "%v", err)
		}
	}
}

// The index is building over records with duplicates and outdated entries. Transactions of several calls commit in a
// random order with the build's batches.
func TestCallsDuringBuild(t *testing.T) {
	record := rapid.Custom(func(t *rapid.T) rec {
		id, email := rapid.SampledFrom([]string{"1", "2", "3"}), rapid.SampledFrom([]string{"x", "", "y", "x y", "y z"})
		return rec{ID: id.Draw(t, "ID"), Email: email.Draw(t, "email")}
	})
	call := rapid.SliceOfN(record, 1, 3)
	rapid.Check(t, func(rt *rapid.T) {
		index, space := declare(byEmail), emails
		if rapid.Bool().Draw(rt, "several keys") {
			index, space = declare(byAlias), aliases
		}
		repair := rapid.Bool().Draw(rt, "repair")
		outdated, stored := record.Draw(rt, "indexed earlier"), call.Draw(rt, "stored")
		txns := rapid.SliceOfN(rapid.SliceOfN(call, 1, 3), 1, 4).Draw(rt, "transactions")
		steps := rapid.SliceOfN(rapid.SampledFrom([]string{"begin", "batch", "commit"}), 4, 12).Draw(rt, "steps")
		for _, f := range tryOnce(t, sim.Config{}, func(w world) {
			w.given(index, outdated)
			w.NoErr(bare.DropUndeclared(w.ctx, w.db))
			w.do(put(bare, stored...))
			w.pastWait(index, space, tuple.Space(space).Key())
			var open []*app.Txn
			for i, step := range append(steps, "commit", "commit") {
				switch {
				case step == "begin":
					open = append(open, w.begin(inOrder()))
					for _, records := range txns[i%len(txns)] {
						w.NoErr(except(index.Put(w.ctx, open[len(open)-1], records...), app.ErrKeyExists))
					}
				case step == "batch":
					ctx, cancel := context.WithCancel(w.ctx)
					opts := table.BuildOptions{Repair: repair && i%3 == 0, OnProgress: func(table.Progress) { cancel() }}
					err := index.Build(ctx, w.db, opts)
					cancel()
					w.NoErr(except(err, app.ErrCancelled, app.ErrKeyExists))
				case len(open) > 0:
					w.NoErr(expected(errorOf(open[0].Commit(w.ctx))))
					open = open[1:]
				}
			}
			w.NoErr(except(w.build(index), app.ErrKeyExists))
		}) {
			rt.Fatalf("%v\n%s", f, f.Trace)
		}
	})
}
