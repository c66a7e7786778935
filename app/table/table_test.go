package table_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

func TestWrongDeclarationsPanic(t *testing.T) {
	key := func(rec) []byte { return nil }
	for _, indexes := range [][]table.Index[rec]{
		{byCity, byCity}, {table.Sorted(tuple.Space(ids), key)}, {table.Unique(ids.With("x"), key)},
		{table.Sorted(cities.With("a"), key), byCity}, {{}}, {table.Sorted(tuple.Space{}, key)},
		{table.Sorted[rec](tuple.Space(cities), nil)},
	} {
		require.Panics(t, func() { declare(indexes...) })
	}
	require.Panics(t, func() { bare.WithCodec(nil, nil) })
	require.NotPanics(t, func() { declare(table.Sorted(tuple.New("rec\x00"), key), table.Sorted(tuple.New("re"), key)) })
}

func TestDeclarationsPrintAsTheirSpaces(t *testing.T) {
	require.Equal(t, `("rec") ("city")`, fmt.Sprint(declare(byCity), byCity))
	require.Equal(t, `{("city") 0s 7}`, fmt.Sprint(table.Progress{Index: tuple.Space(cities), Examined: 7}))
	require.Equal(t, tuple.Space{}.String(), (*table.Table[rec])(nil).String())
}

func TestStoredFormat(t *testing.T) {
	run(t, func(w world) {
		w.do(put(declare(byCity.Later(), byEmail), rec{ID: "1", Email: "x", City: "a"}))
		show := func() map[string]string {
			shown := map[string]string{}
			for key, value := range w.data() {
				shown[tuple.Format([]byte(key))] = string(value)
			}
			return shown
		}
		require.Equal(w, map[string]string{
			`("rec")`: `{"indexes":{"(\"city\")":{"state":"ready","optional":true},` +
				`"(\"email\")":{"state":"ready","unique":true}}}`,
			`("rec", "1")`:       `{"ID":"1","Email":"x","City":"a","N":0}`,
			`("email", "x")`:     "\x02rec\x00\x021\x00",
			`("city", "a", "1")`: "\x02rec\x00\x021\x00",
		}, show())

		w.NoErr(bare.DropUndeclared(w.ctx, w.db))
		require.Equal(w, `{"indexes":{}}`, show()[`("rec")`])
		w.startBuild(withCity)
		require.Equal(w, `{"indexes":{"(\"city\")":{"state":"building"}}}`, show()[`("rec")`])
		require.Regexp(w, `^{"since":\d+}$`, show()[`("city")`])
		w.buildUntil(withCity, false, func(p table.Progress) bool { return p.Wait == 0 })
		require.Equal(w, `{"after":"AnJlYwA="}`, show()[`("city")`])
		w.NoErr(w.build(withCity))
		require.NotContains(w, show(), `("city")`)
	})
}

// The names must not depend on which characters a version of Go takes for printable.
func TestNamesOfSpaces(t *testing.T) {
	for want, space := range map[string]tuple.Space{
		`("people", "city")`:              tuple.New("people").Sub("city"),
		`("caf\u00e9 \U0001fae9")`:        tuple.New("caf\u00e9 \U0001fae9"),
		`("\u00a0\u00ad\ufffd\u2028")`:    tuple.New("\u00a0\u00ad\ufffd\u2028"),
		`("\x00\n\x7f\xff\"\\'<")`:        tuple.New("\x00\n\x7f\xff\"\\'<"),
		`("t", b"\u00e9\xc3")`:            tuple.Of1[[]byte](tuple.New("t")).With([]byte("\u00e9\xc3")),
		`("t", -7, 1.5, true)`:            tuple.Of3[int, float64, bool](tuple.New("t")).With(-7).With(1.5).With(true),
		`("t", 18446744073709551615, "")`: tuple.Of1[uint64](tuple.New("t")).With(1<<64 - 1).Sub(""),

		`("t", uuid(ff000000-0000-0000-0000-000000000000))`: tuple.Of1[[16]byte](tuple.New("t")).With([16]byte{0xff}),
	} {
		run(t, func(w world) {
			w.do(put(declare(table.Sorted(space, func(rec) []byte { return nil })), rec{ID: "1"}))
			var c struct{ Indexes map[string]any }
			w.NoErr(json.Unmarshal(w.data()[string(catalogKey)], &c))
			require.Contains(w, c.Indexes, want)
		})
	}
}

func TestLaterFormatsAreRefused(t *testing.T) {
	for _, c := range []string{
		`{"indexes":{},"within":"5s"}`, `{}`, `{"indexes":null}`, `{"indexes":{"(\"x\")":{"state":"hidden"}}}`,
		`{"indexes":{"(\"city\")":{"state":"ready","several":true}}}`,
	} {
		run(t, func(w world) {
			w.do(bypass(catalogKey, c))
			require.ErrorContains(w, w.refuses(table.ErrOutdated, put(withCity, rec{ID: "1"})), "upgrade tikvx")
			for _, err := range []error{
				w.build(withCity), bare.DropUndeclared(w.ctx, w.db), w.check(withCity), errorOf(w.inCity(withCity, "a")),
			} {
				require.ErrorIs(w, err, table.ErrOutdated)
			}
			require.Equal(w, map[string][]byte{string(catalogKey): []byte(c)}, w.data())
		})
	}
	for _, position := range []string{`{"since":1,"shard":2}`, `{}`, `{"after":"eA=="}`} {
		run(t, func(w world) {
			w.do(put(bare, rec{ID: "1"}))
			w.startBuild(withCity)
			w.do(bypass(tuple.Space(cities).Key(), position))
			require.ErrorIs(w, w.build(withCity), table.ErrOutdated)
		})
	}
}

// A table or an index is declared, by a slip, on a space that has other data.
func TestSpacesWithOtherDataAreRefused(t *testing.T) {
	towns := table.New(tuple.Space(cities), func(name string) []byte { return cities.Key(name) })
	for _, other := range []txnFunc{
		bypass(cities.Key("Oslo"), `{"mayor":"Ada"}`), bypass(tuple.Space(cities).Key(), "text"),
		func(ctx context.Context, tx *app.Txn) error { return towns.Put(ctx, tx, "Oslo") },
	} {
		run(t, func(w world) {
			w.do(other)
			require.ErrorContains(w, w.refuses(app.ErrMisuse, put(withCity, rec{ID: "1"})), `("city") holds other data`)
			w.do(put(bare, rec{ID: "1", City: "Oslo"}))
			before := w.data()
			require.ErrorIs(w, w.build(withCity), app.ErrMisuse)
			require.Equal(w, before, w.data())
		})
	}
	for _, other := range []txnFunc{
		bypass(catalogKey, "text"), bypass(ids.Key("7"), "text"), bypass(ids.Key("7"), `{"mayor":"Ada"}`),
	} {
		run(t, func(w world) {
			w.do(other)
			require.ErrorContains(w, w.refuses(app.ErrMisuse, put(bare, rec{ID: "1"})), `("rec") holds other data`)
		})
	}
	run(t, func(w world) { // the other data follows entries, so only a batch finds it
		w.do(put(withCity, rec{ID: "1"}, rec{ID: "2"}), bypass(cities.Key("z"), "text"))
		require.ErrorIs(w, w.check(withCity), table.ErrCorrupt)
		require.Equal(w, cities.Key("z"), w.keyOf(w.repair(withCity)))
		require.Contains(w, w.data(), string(cities.Key("z")))
	})
}

func TestMissingArguments(t *testing.T) {
	run(t, func(w world) {
		var none context.Context
		tx, q := w.begin(inOrder()), table.Query{Range: ids.Range(), Limit: 1}
		for i, err := range []error{
			errorOf(bare.Get(w.ctx, nil, ids.Key("1"))), errorOf(bare.Get(none, tx, ids.Key("1"))),
			bare.Put(w.ctx, nil, rec{}), bare.Update(w.ctx, tx, ids.Key("1"), nil), bare.Check(w.ctx, nil),
			bare.Build(w.ctx, nil, table.BuildOptions{}), bare.DropUndeclared(none, w.db),
			new(table.Table[rec]).Put(w.ctx, tx, rec{}), w.build(nil),
			func() error { _, _, err := bare.Page(w.ctx, nil, q); return err }(),
		} {
			require.ErrorIs(w, err, app.ErrMisuse, i)
		}
		w.NoErr(errors.Join(full.Put(w.ctx, tx), full.Delete(w.ctx, tx)))
		require.True(w, tx.ReadOnly())
	})
}

// The codec of a record without data gives an empty value, as that of protocol buffers does.
func TestCodecWithEmptyValues(t *testing.T) {
	codec := withCity.WithCodec(
		func(r rec) ([]byte, error) { return []byte(r.City), nil },
		func(value []byte) (rec, error) { return rec{City: string(value)}, nil })
	run(t, func(w world) {
		w = w.with("empty", app.WithEmptyValues())
		w.do(put(codec, rec{}))
		found, err := w.inCity(codec, "")
		require.True(w, err == nil && len(found) == 1, "%v", err)
		w.do(inOrder(put(codec, rec{City: "a"}), put(codec, rec{}), put(codec, rec{City: "b"})))
		require.Equal(w, "b", string(w.data()[string(ids.Key(""))]))
		w.NoErr(w.check(codec))
	})
}
