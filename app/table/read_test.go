package table_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

func TestBadReads(t *testing.T) {
	cursorOf := base64.RawURLEncoding.EncodeToString
	run(t, func(w world) {
		w.do(put(withCity, rec{ID: "1", City: "a"}))
		s, all := w.snapshot(), cities.Range()
		for want, queries := range map[error][]table.Query{
			app.ErrMisuse: {
				{Limit: 1}, {Range: emails.Range(), Limit: 1}, {Range: all}, {Range: all, Limit: -1},
				{Range: app.KeyRange{Start: all.Start}, Limit: 1},
				{Range: app.KeyRange{Start: all.Start, End: ids.Key("")}, Limit: 1},
				{Range: app.KeyRange{Start: cities.Key("b"), End: cities.Key("a")}, Limit: 1},
			},
			table.ErrCursor: {
				{Range: all, Limit: 1, Cursor: "not a cursor!"}, {Range: all, Limit: 1, Cursor: "AAAA"},
				{Range: all, Limit: 1, Cursor: "\n"}, {Range: all, Limit: 1, Cursor: cursorOf(ids.Key("1"))},
				{Range: all, Limit: 1, Cursor: cursorOf(cities.Key(strings.Repeat("x", 1<<20)))},
			},
		} {
			for i, q := range queries {
				_, _, err := withCity.Page(w.ctx, s, q)
				require.ErrorIs(w, err, want, i)
				_, _, err = withCity.PageWhere(w.ctx, s, q, anyRecord)
				require.ErrorIs(w, err, want, i)
			}
		}
		for _, key := range [][]byte{nil, catalogKey, cities.Key("a"), emails.Key("x"), tuple.Space(ids).Range().End} {
			require.ErrorIs(w, errorOf(withCity.Get(w.ctx, s, key)), app.ErrMisuse)
			require.ErrorIs(w, errorOf(withCity.BatchGet(w.ctx, s, [][]byte{ids.Key("1"), key})), app.ErrMisuse)
		}
		require.EqualError(w, errorOf(full.Get(w.ctx, s, emails.Key("x"))), `tikvx: table: index not ready: ("email") `+
			"has not been built, or was dropped; call Build, and let it finish")
	})
}

// A range can move between two pages, as one of the last hour does, and so leave the cursor behind.
func TestCursorOutsideTheRangeOnlyNarrowsIt(t *testing.T) {
	run(t, func(w world) {
		w.do(put(withCity, rec{ID: "1", City: "a"}, rec{ID: "2", City: "b"}, rec{ID: "3", City: "c"}))
		_, next, err := withCity.Page(w.ctx, w.snapshot(), table.Query{Range: cities.Range(), Limit: 1})
		w.NoErr(err)
		q := table.Query{Range: cities.Range(tuple.From("c")), Limit: 9, Cursor: next}
		found, _, err := withCity.Page(w.ctx, w.snapshot(), q)
		w.NoErr(err)
		require.Equal(w, []rec{{ID: "3", City: "c"}}, found)
	})
}

func TestReadsOfATableWithoutWrites(t *testing.T) {
	run(t, func(w world) {
		found, err := w.inCity(full, "a")
		w.NoErr(errors.Join(err, w.check(full), bare.DropUndeclared(w.ctx, w.db)))
		require.Equal(w, []rec{}, found)
		require.Equal(w, app.ErrNotFound, errorOf(full.Get(w.ctx, w.snapshot(), emails.Key("x"))))
		require.Empty(w, w.data())
	})
}

func TestDamageIsFoundAndRepaired(t *testing.T) {
	entry := tuple.Of2[string, string](cities).Key("a", "1")
	for _, c := range []struct {
		damage txnFunc
		// read is the error of a page, and wrong the entry that Check names.
		read  error
		wrong []byte
	}{
		{bypass(ids.Key("1"), ""), table.ErrCorrupt, entry},
		{bypass(ids.Key("1"), `{"ID":"1","City":"b"}`), table.ErrCorrupt, entry},
		{bypass(entry, string(ids.Key("2"))), table.ErrCorrupt, entry},
		{bypass(entry, ""), nil, entry},
		{bypass(emails.Key("y"), string(ids.Key("1"))), nil, emails.Key("y")},
	} {
		run(t, func(w world) {
			w.do(put(full, rec{ID: "1", City: "a", Email: "x"}, rec{ID: "2", City: "a"}), c.damage)
			require.ErrorIs(w, errorOf(w.inCity(full, "a")), c.read)
			require.ErrorIs(w, w.check(full), table.ErrCorrupt)
			require.Equal(w, c.wrong, w.keyOf(w.check(full)))
			require.Error(w, errorOf(full.Get(w.ctx, w.snapshot(), emails.Key("y"))))
			w.NoErr(errors.Join(w.repair(full), w.check(full), exact(w.data())))
		})
	}
}

func TestUndecodableRecord(t *testing.T) {
	run(t, func(w world) {
		w.do(put(withCity, rec{ID: "1", City: "a"}), bypass(ids.Key("1"), `{"N":"secret"}`))
		for _, err := range []error{
			errorOf(withCity.Get(w.ctx, w.snapshot(), ids.Key("1"))), errorOf(w.inCity(withCity, "a")), w.check(withCity),
			w.repair(withCity), w.refuses(table.ErrCorrupt, del(withCity, "1")),
		} {
			require.ErrorIs(w, err, table.ErrCorrupt)
			require.ErrorAs(w, err, new(*json.UnmarshalTypeError))
			require.Equal(w, ids.Key("1"), w.keyOf(err))
			require.NotContains(w, err.Error(), "secret")
		}
		w.do(bypass(ids.Key("1"), "")) // as the error advises
		w.NoErr(errors.Join(w.repair(withCity), w.check(withCity)))
	})
}

// Only the primary key of a commit is committed, which is an entry.
func TestReadCommittedReportsNoCorruption(t *testing.T) {
	runOn(t, sim.Config{Splits: [][]byte{catalogKey}}, func(w world) {
		w.do(put(withEmail, rec{ID: "1", Email: "x"}, rec{ID: "2", Email: "z"}))
		time.Sleep(time.Second)
		w.Script("delay by=5ms verb=Commit times=100")
		w.do(put(withEmail, rec{ID: "1", Email: "y"}))
		weak := w.snapshot().With(app.ReadCommitted())
		_, _, err := withEmail.Page(w.ctx, weak, table.Query{Range: emails.Range(), Limit: 9})
		wrapped := &countingReader{Reader: weak}
		_, _, wrappedErr := withEmail.Page(w.ctx, wrapped, table.Query{Range: emails.Range(), Limit: 9})
		for _, err := range []error{
			err, errorOf(withEmail.Get(w.ctx, weak, emails.Key("y"))), withEmail.Check(w.ctx, weak),
			wrappedErr, errorOf(withEmail.Get(w.ctx, wrapped, emails.Key("y"))), withEmail.Check(w.ctx, wrapped),
		} {
			require.ErrorIs(w, err, app.ErrMisuse)
			require.NotErrorIs(w, err, table.ErrCorrupt)
			require.ErrorContains(w, err, `("email") does not match the records in a ReadCommitted snapshot`)
		}

		// Reads that meet no mismatch succeed.
		w.NoErr(errorOf(withEmail.Get(w.ctx, weak, emails.Key("z"))))
		time.Sleep(time.Second)
		require.Len(w, w.collect(withEmail.Scan(w.ctx, weak, table.Query{Range: emails.Range()})), 2)
		w.NoErr(withEmail.Check(w.ctx, weak))
	})
}

func TestScanReadsPageByPage(t *testing.T) {
	run(t, func(w world) {
		w.fill(withCity, 300)
		s, all, requests := w.snapshot(), table.Query{Range: cities.Range()}, 0
		for limit, want := range map[int]int{0: 300, 260: 260, 301: 300} {
			require.Len(w, w.collect(withCity.Scan(w.ctx, s, table.Query{Range: all.Range, Limit: limit})), want)
		}
		w.onRequests(func(*sim.Exchange) { requests++ })
		for range withCity.Scan(w.ctx, s, all) {
			break
		}
		require.Equal(w, 2, requests)

		_, next, err := withCity.Page(w.ctx, s, table.Query{Range: all.Range, Limit: 299})
		w.NoErr(err)
		rest := withCity.Scan(w.ctx, s, table.Query{Range: all.Range, Cursor: next})
		for range 2 { // each loop starts again
			require.Equal(w, []rec{{ID: "000299", City: "a"}}, w.collect(rest))
		}

		var errs []error
		for _, err := range withCity.Scan(w.ctx, s, table.Query{Range: all.Range, Limit: -1}) {
			errs = append(errs, err)
		}
		require.Len(w, errs, 1)
		require.ErrorIs(w, errs[0], app.ErrMisuse)
	})
}

func TestBatchGetKeepsTheOrderOfItsKeys(t *testing.T) {
	run(t, func(w world) {
		one, two := rec{ID: "1", Email: "x y"}, rec{ID: "2"}
		w.do(put(tagged, one, two))
		keys := [][]byte{ids.Key("2"), aliases.Key("z"), aliases.Key("y"), ids.Key("3"), ids.Key("1"), ids.Key("2")}
		found, err := tagged.BatchGet(w.ctx, w.snapshot(), keys)
		w.NoErr(err)
		require.Equal(w, []*rec{&two, nil, &one, nil, &one, &two}, found)

		w.NoErr(bare.DropUndeclared(w.ctx, w.db))
		require.ErrorIs(w, errorOf(tagged.BatchGet(w.ctx, w.snapshot(), keys)), table.ErrNotReady)
		w.NoErr(errorOf(tagged.BatchGet(w.ctx, w.snapshot(), keys[:1])))
	})
}

// The watch also reports the catalog and the entries.
func TestDecodeReturnsOnlyRecords(t *testing.T) {
	run(t, func(w world) {
		since := w.snapshot().TS()
		w.do(put(full, rec{ID: "1", City: "a"}), put(full, rec{ID: "1", City: "b"}), del(full, "1"))
		ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
		defer cancel()
		var seen []string
		for batch, err := range w.db.Watch(ctx, app.KeyRange{Start: []byte{2}, End: []byte{3}}, since) {
			w.NoErr(err)
			for _, c := range batch.Changes {
				before, after, err := full.Decode(c)
				w.NoErr(err)
				if before != nil || after != nil {
					seen = append(seen, fmt.Sprint(before, after))
				}
			}
			if len(seen) >= 3 {
				break
			}
		}
		require.Equal(w, []string{"<nil> &{1  a 0}", "&{1  a 0} &{1  b 0}", "&{1  b 0} <nil>"}, seen)
	})
	for _, c := range []app.Change{{Value: []byte("?")}, {Previous: []byte("?"), Deleted: true}} {
		c.Key = ids.Key("1")
		_, _, err := full.Decode(c)
		require.ErrorIs(t, err, table.ErrCorrupt)
	}
	_, _, err := recs(nil).Decode(app.Change{})
	require.ErrorIs(t, err, app.ErrMisuse)
}

// A page or a batch computes the keys of a record once, however many of its entries it has.
func TestKeysOfARecordAreNotComputedForEachEntry(t *testing.T) {
	run(t, func(w world) {
		calls := 0
		counted := declare(table.SortedEach(tuple.Space(cities), func(rec) (keys [][]byte) {
			calls++
			for i := range 100 {
				keys = append(keys, cities.Key(fmt.Sprint(i)))
			}
			return keys
		}))
		w.do(put(counted, rec{ID: "1"}))
		calls = 0
		records, _, err := counted.Page(w.ctx, w.snapshot(), table.Query{Range: cities.Range(), Limit: 100})
		w.NoErr(errors.Join(err, w.check(counted)))
		require.Len(w, records, 1)
		require.Equal(w, 2, calls)
	})
}
