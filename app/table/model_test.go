package table_test

import (
	"cmp"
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
)

// model maps IDs to records.
type model map[string]rec

// list returns the records for which keep is true, sorted by a field and then by ID.
func (m model) list(keep func(rec) bool, field func(rec) string) (all []rec) {
	for _, r := range m {
		if keep(r) {
			all = append(all, r)
		}
	}
	slices.SortFunc(all, func(a, b rec) int { return cmp.Or(cmp.Compare(field(a), field(b)), cmp.Compare(a.ID, b.ID)) })
	return all
}

func anyRecord(rec) bool   { return true }
func cityOf(r rec) string  { return r.City }
func emailOf(r rec) string { return r.Email }

func (m model) hasDuplicate() bool {
	all := m.list(func(r rec) bool { return r.Email != "" }, emailOf)
	return len(slices.CompactFunc(slices.Clone(all), func(a, b rec) bool { return a.Email == b.Email })) < len(all)
}

// allPages follows the cursors of a query, and checks the length of each page.
func allPages(ctx context.Context, r app.Reader, q table.Query) (all []rec, _ error) {
	for {
		found, next, err := full.Page(ctx, r, q)
		if err != nil {
			return nil, err
		}
		if len(found) > q.Limit || next != "" && len(found) < q.Limit || q.Cursor != "" && len(found) == 0 {
			panic("a page has the wrong length")
		}
		if all = append(all, found...); next == "" {
			return all, nil
		}
		q.Cursor = next
	}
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

func drawCall(t *rapid.T) scriptCall {
	word := rapid.SampledFrom([]string{"a", "b", "", "a\x00", "a\x00b", "ab", "é", "\U0010ffff"})
	record := rapid.Custom(func(t *rapid.T) rec {
		r := rec{word.Draw(t, "ID"), word.Draw(t, "email"), word.Draw(t, "city"), rapid.IntRange(0, 9).Draw(t, "n")}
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
	txns := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) scriptTxn {
		calls := rapid.SliceOfN(rapid.Custom(drawCall), 1, 4)
		return scriptTxn{rapid.IntRange(0, 3).Draw(t, "option"), calls.Draw(t, "calls")}
	}), 5, 20)
	rapid.Check(t, func(rt *rapid.T) {
		script := txns.Draw(rt, "script")
		cfg := sim.Config{Splits: [][]byte{emails.Key("a"), ids.Key("ab")}}
		for _, f := range tryOnce(t, cfg, func(w world) {
			w.Always("exact", exact)
			m := model{}
			for _, s := range script {
				m = s.run(w, m)
			}
		}) {
			rt.Fatalf("%v\n%s", f, f.Trace)
		}
	})
}

// run runs the transaction, and returns the model after it.
func (s scriptTxn) run(w world, before model) model {
	tx := w.begin(inOrder(), []app.TxnOption{nil, app.Pessimistic(), app.Serializable(), app.CacheTxnReads()}[s.Option])
	m, clash := before, false // clash is set once a call has made a duplicate, which the commit may be the first to see
	for _, c := range s.Calls {
		next := maps.Clone(m)
		invalid, err := c.apply(w.ctx, tx, next)
		if err != nil {
			require.True(w, invalid || (clash || next.hasDuplicate()) && table.Taken(err, tuple.Space(emails)), "%v", err)
		} else {
			require.False(w, invalid)
			m, clash = next, clash || next.hasDuplicate()
		}
		if !clash {
			c.compareReads(w, tx, m)
		}
	}
	if _, err := tx.Commit(w.ctx); err != nil {
		require.True(w, clash && table.Taken(err, tuple.Space(emails)), "%v", err)
		m = before
	}
	require.False(w, m.hasDuplicate())
	s.Calls[0].compareReads(w, w.snapshot(), m)
	w.NoErr(w.check(full))
	return m
}

// apply makes the call on the transaction and on the model. It reports whether the call must fail.
func (c scriptCall) apply(ctx context.Context, tx *app.Txn, m model) (invalid bool, _ error) {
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
		return invalid, full.Put(ctx, tx, records...)
	case "insert":
		return invalid, full.Insert(ctx, tx, records...)
	case "delete":
		return invalid, full.Delete(ctx, tx, keys...)
	}
	return invalid, full.Update(ctx, tx, keys[0], func(r *rec) error {
		if *r = records[0]; c.Verb == "nested" {
			return full.Put(ctx, tx, rec{ID: r.ID, City: "nested"})
		}
		return nil
	})
}

// query returns the call's query, with the records that it must find.
func (c scriptCall) query(m model) (table.Query, []rec) {
	q, word := table.Query{Limit: c.Limit, Reverse: c.Reverse}, c.Word
	var want []rec
	switch c.Range {
	case 0:
		q.Range, want = tuple.Space(ids).Range(), m.list(anyRecord, func(rec) string { return "" })
	case 1:
		q.Range, want = cities.With(word).Range(), m.list(func(r rec) bool { return r.City == word }, cityOf)
	case 2:
		q.Range, want = cities.Range(tuple.Through(word)), m.list(func(r rec) bool { return r.City <= word }, cityOf)
	case 3:
		q.Range, want = cities.Range(tuple.After(word)), m.list(func(r rec) bool { return r.City > word }, cityOf)
	case 4:
		q.Range = emails.Range(tuple.Prefix(word))
		want = m.list(func(r rec) bool { return r.Email != "" && strings.HasPrefix(r.Email, word) }, emailOf)
	}
	if q.Reverse {
		slices.Reverse(want)
	}
	return q, want
}

func (c scriptCall) compareReads(w world, r app.Reader, m model) {
	q, want := c.query(m)
	got, err := allPages(w.ctx, r, q)
	w.NoErr(err)
	require.Equal(w, want, got)
	for _, forged := range [][]byte{ids.Key(c.Word), cities.Key(c.Word), emails.Key(c.Word)} {
		q.Cursor = base64.RawURLEncoding.EncodeToString(forged)
		got, _, err = full.Page(w.ctx, r, q)
		w.NoErr(except(err, table.ErrCursor))
		require.False(w, slices.ContainsFunc(got, func(r rec) bool { return !slices.Contains(want, r) }))
	}
	owners := m.list(func(r rec) bool { return c.Word != "" && r.Email == c.Word }, emailOf)
	byID := m.list(func(r rec) bool { return r.ID == c.Word }, emailOf)
	for i, want := range [][]rec{owners, byID} {
		found, err := full.Get(w.ctx, r, [][]byte{emails.Key(c.Word), ids.Key(c.Word)}[i])
		require.True(w, len(want) == 0 && errors.Is(err, app.ErrNotFound) || err == nil && found == want[0], "%v", err)
	}
}

// The index is building over records with duplicates and outdated entries. Transactions of several calls commit in a
// random order with the build's batches.
func TestCallsDuringBuild(t *testing.T) {
	record := rapid.Custom(func(t *rapid.T) rec {
		id, email := rapid.SampledFrom([]string{"1", "2", "3"}), rapid.SampledFrom([]string{"x", "", "y"})
		return rec{ID: id.Draw(t, "ID"), Email: email.Draw(t, "email")}
	})
	call := rapid.SliceOfN(record, 1, 3)
	rapid.Check(t, func(rt *rapid.T) {
		outdated, stored := record.Draw(rt, "indexed earlier"), call.Draw(rt, "stored")
		txns := rapid.SliceOfN(rapid.SliceOfN(call, 1, 3), 1, 4).Draw(rt, "transactions")
		steps := rapid.SliceOfN(rapid.SampledFrom([]string{"begin", "batch", "commit"}), 4, 12).Draw(rt, "steps")
		for _, f := range tryOnce(t, sim.Config{}, func(w world) {
			w.given(withEmail, outdated)
			w.NoErr(bare.DropUndeclared(w.ctx, w.db))
			w.do(put(bare, stored...))
			w.pastWait(withEmail, emails, tuple.Space(emails).Key())
			var open []*app.Txn
			for i, step := range append(steps, "commit", "commit") {
				switch {
				case step == "begin":
					open = append(open, w.begin(inOrder()))
					for _, records := range txns[i%len(txns)] {
						w.NoErr(except(withEmail.Put(w.ctx, open[len(open)-1], records...), app.ErrKeyExists))
					}
				case step == "batch":
					ctx, cancel := context.WithCancel(w.ctx)
					err := withEmail.Build(ctx, w.db, table.BuildOptions{OnProgress: func(table.Progress) { cancel() }})
					cancel()
					w.NoErr(except(err, app.ErrCancelled, app.ErrKeyExists))
				case len(open) > 0:
					w.NoErr(expected(errorOf(open[0].Commit(w.ctx))))
					open = open[1:]
				}
			}
			w.NoErr(except(w.build(withEmail), app.ErrKeyExists))
		}) {
			rt.Fatalf("%v\n%s", f, f.Trace)
		}
	})
}
