package client_test

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// boundKeys are sorted. They include direct successors, and prefixes without an end.
var boundKeys = []string{
	"\x00", "a", "a\x00", "a\x00\x00", "a/", "a/1", "a/2", "a/3", "a0", "a\xff", "b", "b/1", "\xff", "\xff\xff",
}

// boundScan runs one of the methods that take scan options, and returns the keys.
type boundScan func(opts ...tikvx.ScanOption) ([]string, error)

// boundScans stores boundKeys as both kinds of keys, and returns all scans by the names of their methods.
func boundScans(w *simtest.World) map[string]boundScan {
	ctx, db := w.Context(), w.Client("shop", tikvx.WithKeyspace("shop"))
	raw, splits := db.Raw(), [][]byte{b("a/2"), b("b")}
	for _, k := range boundKeys {
		w.NoErr(raw.Put(ctx, b(k), b("v")))
		w.NoErr(db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b(k), b("v")) }))
	}
	for _, admin := range []*tikvx.Admin{db.Admin(), db.Admin().Raw()} {
		_, err := admin.SplitRegions(ctx, splits)
		w.NoErr(err)
	}
	snap, err := db.Snapshot(ctx)
	w.NoErr(err)
	inTxn := func(scan func(*tikvx.Txn, []tikvx.ScanOption) ([]string, error), kind ...tikvx.TxnOption) boundScan {
		return func(opts ...tikvx.ScanOption) ([]string, error) {
			tx, err := db.Begin(ctx, kind...)
			w.NoErr(err)
			defer tx.Rollback(ctx)
			for i := 0; i < len(boundKeys); i += 2 { // the bounds also apply to the write buffer
				w.NoErr(tx.Put(b(boundKeys[i]), b("own")))
			}
			return scan(tx, opts)
		}
	}
	key := func(kv tikvx.KV) []byte { return kv.Key }
	txnScan := func(tx *tikvx.Txn, o []tikvx.ScanOption) ([]string, error) {
		return loopedKeys(tx.Scan(ctx, o...), key)
	}
	return map[string]boundScan{
		"Snapshot.Scan":     func(o ...tikvx.ScanOption) ([]string, error) { return loopedKeys(snap.Scan(ctx, o...), key) },
		"Snapshot.Iterator": func(o ...tikvx.ScanOption) ([]string, error) { return iteratedKeys(snap.Iterator(ctx, o...)) },
		"Snapshot.ScanVersions": func(o ...tikvx.ScanOption) ([]string, error) {
			return loopedKeys(snap.ScanVersions(ctx, o...), func(v tikvx.Version) []byte { return v.Key })
		},
		"Txn.Scan":              inTxn(txnScan),
		"Txn.Scan, pessimistic": inTxn(txnScan, tikvx.Pessimistic()),
		"Txn.Iterator": inTxn(func(tx *tikvx.Txn, o []tikvx.ScanOption) ([]string, error) {
			return iteratedKeys(tx.Iterator(ctx, o...))
		}),
		"Raw.Scan":     func(o ...tikvx.ScanOption) ([]string, error) { return loopedKeys(raw.Scan(ctx, o...), key) },
		"Raw.Iterator": func(o ...tikvx.ScanOption) ([]string, error) { return iteratedKeys(raw.Iterator(ctx, o...)) },
	}
}

func loopedKeys[T any](seq iter.Seq2[T, error], key func(T) []byte) (keys []string, _ error) {
	for item, err := range seq {
		if err != nil {
			return keys, err
		}
		keys = append(keys, string(key(item)))
	}
	return keys, nil
}

func iteratedKeys(it *tikvx.Iterator) (keys []string, _ error) {
	for it.Next() {
		keys = append(keys, string(it.Key()))
	}
	return keys, it.Close()
}

// boundsConfig has a keyspace, in which one client serves both kinds of keys.
var boundsConfig = sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 7, Name: "shop"}}}

// boundsModel is a list of scan options, and their meaning as predicates on keys.
type boundsModel struct {
	opts []tikvx.ScanOption
	// chosen is the predicate of the last Range or Prefix; inverted says that its end is before its start.
	chosen   func(string) bool
	inverted bool
	bounds   []func(string) bool
	reverse  bool
	limit    int
}

// drawBounds draws a list of options from those with the given names.
func drawBounds(t *rapid.T, names ...string) *boundsModel {
	m := &boundsModel{chosen: func(string) bool { return true }, limit: len(boundKeys)}
	keys := rapid.SampledFrom(append([]string{"", "a/15", "c"}, boundKeys...))
	for _, name := range rapid.SliceOfN(rapid.SampledFrom(names), 0, 6).Draw(t, "options") {
		x := keys.Draw(t, "key")
		given := b(x)
		var o tikvx.ScanOption
		switch name {
		case "From":
			o, m.bounds = tikvx.From(given), append(m.bounds, func(k string) bool { return k >= x })
		case "After":
			o, m.bounds = tikvx.After(given), append(m.bounds, func(k string) bool { return k > x })
		case "Before":
			o, m.bounds = tikvx.Before(given), append(m.bounds, func(k string) bool { return x == "" || k < x })
		case "Prefix":
			o, m.inverted, m.chosen = tikvx.Prefix(given), false, func(k string) bool { return strings.HasPrefix(k, x) }
		case "Range":
			end := keys.Draw(t, "end")
			o, m.inverted = tikvx.Range(given, b(end)), end != "" && end < x
			m.chosen = func(k string) bool { return k >= x && (end == "" || k < end) }
		case "Reverse":
			o, m.reverse = tikvx.Reverse(), true
		case "Limit":
			m.limit = rapid.IntRange(1, 5).Draw(t, "limit")
			o = tikvx.Limit(m.limit)
		case "PageSize":
			o = tikvx.PageSize(2)
		}
		clear(given) // an option has its own copy
		m.opts = append(m.opts, o)
	}
	return m
}

// keys returns what a scan of a range with the options yields.
func (m *boundsModel) keys(r tikvx.KeyRange) (keys []string) {
	for _, k := range boundKeys {
		excludes := func(allows func(string) bool) bool { return !allows(k) }
		if r.Contains(b(k)) && m.chosen(k) && !slices.ContainsFunc(m.bounds, excludes) {
			keys = append(keys, k)
		}
	}
	if m.reverse {
		slices.Reverse(keys)
	}
	return keys[:min(len(keys), m.limit)]
}

func TestFromAfterAndBeforeOnlyNarrowAScan(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		m := drawBounds(rt, "From", "After", "Before", "Prefix", "Range", "Reverse", "Limit", "PageSize")
		result := simtest.Try(t, boundsConfig, 0, func(w *simtest.World, _ *tikvx.Client) {
			want := m.keys(tikvx.KeyRange{})
			for name, scan := range boundScans(w) {
				got, err := scan(m.opts...)
				if !slices.Equal(got, want) || (err != nil) != m.inverted || m.inverted && !errors.Is(err, tikvx.ErrMisuse) {
					w.Errorf("%s: %q, %v; want %q", name, got, err, want)
				}
			}
		})
		require.Empty(rt, result.Failures)
	})
}

func TestFromAfterAndBeforeNarrowEachOfSeveralRanges(t *testing.T) {
	ranges := []tikvx.KeyRange{{Start: b("b")}, tikvx.PrefixRange(b("a/")), {End: b("a/2")}}
	rapid.Check(t, func(rt *rapid.T) {
		m := drawBounds(rt, "From", "After", "Before", "Reverse", "Limit", "PageSize")
		result := simtest.Try(t, sim.Config{RawKeys: true}, 0, func(w *simtest.World, db *tikvx.Client) {
			for _, k := range boundKeys {
				w.NoErr(db.Raw().Put(w.Context(), b(k), b("v")))
			}
			got, err := loopedKeys(db.Raw().ScanRanges(w.Context(), ranges, m.opts...), func(kv tikvx.KV) []byte {
				return kv.Key
			})
			want := slices.Concat(m.keys(ranges[0]), m.keys(ranges[1]), m.keys(ranges[2]))
			if err != nil || !slices.Equal(got, want) {
				w.Errorf("%q, %v; want %q", got, err, want)
			}
		})
		require.Empty(rt, result.Failures)
	})
}

func TestPagingStaysWithinThePrefix(t *testing.T) {
	run(t, boundsConfig, func(w *simtest.World, _ *tikvx.Client) {
		for name, scan := range boundScans(w) {
			for want, next := range map[string]func([]byte) []tikvx.ScanOption{
				"a/ a/1 a/2|a/3|": func(last []byte) []tikvx.ScanOption { return []tikvx.ScanOption{tikvx.After(last)} },
				"a/3 a/2 a/1|a/|": func(last []byte) []tikvx.ScanOption {
					return []tikvx.ScanOption{tikvx.Before(last), tikvx.Reverse()}
				},
			} {
				var pages []string
				var last []byte
				for range 3 {
					page, err := scan(append(next(last), tikvx.Prefix(b("a/")), tikvx.Limit(3))...)
					w.NoErr(err)
					if pages = append(pages, strings.Join(page, " ")); len(page) > 0 {
						last = b(page[len(page)-1])
					}
				}
				if got := strings.Join(pages, "|"); got != want {
					w.Errorf("%s: pages %q, want %q", name, got, want)
				}
			}
		}
	})
}
