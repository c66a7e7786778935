package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// TiKV accepts arbitrary bytes as a region boundary, and rejects scans that extend beyond their region. Scans must find
// all keys in both directions for any boundaries.
func TestScansCrossArbitraryRegionBoundaries(t *testing.T) {
	t.Parallel()
	const zeros = "\x00\x00\x00\x00\x00\x00"
	for name, bounds := range map[string][]string{
		"the beginning of a key":  {"m"},
		"below all keys":          {"\x00", "\x00\x00\x00\x00\x00\x00\x00\x00\xf8"},
		"raw keys":                {"m-and-more", "m-and-more-of-it"},
		"behind a group of zeros": {"m" + zeros + "\x00\xff"},
		"behind fewer zeros":      {"m\x00\x00\x00\xff"},
	} {
		for _, prefix := range []string{"", "x\x00\x00\x07"} {
			t.Run(name+" "+prefix, func(t *testing.T) { checkScansAcross(t, prefix, bounds) })
		}
	}
}

// checkScansAcross splits regions at the given bounds and checks scans across them. A non-empty prefix selects a
// keyspace.
func checkScansAcross(t *testing.T, prefix string, bounds []string) {
	const zeros = "\x00\x00\x00\x00\x00\x00"
	r := simtest.Try(t, sim.Config{Keyspaces: testKeyspaces()}, 1, func(w *simtest.World, db *app.Client) {
		if prefix != "" {
			db = w.Client("confined", app.WithKeyspace("app"))
		}
		w.Do(func(s *sim.World) {
			for _, bound := range bounds {
				require.True(t, s.Split([]byte(prefix+bound)))
			}
		})
		w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *app.Txn) error {
			for _, k := range []string{"a", "l", "m", "m" + zeros, "m-and-more", "z"} {
				if err := tx.Put([]byte(k), []byte("v")); err != nil {
					return err
				}
			}
			return nil
		}))
		s, err := db.Snapshot(w.Context(), app.NotFillCache())
		w.NoErr(err)
		plain := 0 // requests without the snapshot's options
		w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
			if verb := x.Request.Verb(); (verb == ports.VerbScan || verb == ports.VerbBatchGet) && !x.Header.NotFillCache {
				plain++
			}
		})
		scan := func(opts ...app.ScanOption) string {
			var keys []string
			for kv, err := range s.Scan(w.Context(), opts...) {
				w.NoErr(err)
				keys = append(keys, string(kv.Key))
			}
			require.Zero(t, plain)
			return strings.Join(keys, " ")
		}
		require.Equal(t, "a l m m"+zeros+" m-and-more z", scan())
		require.Equal(t, "z m-and-more m"+zeros+" m l a", scan(app.Reverse()))
		require.Equal(t, "l m m"+zeros, scan(app.Range([]byte("b"), []byte("m-"))))
		require.Equal(t, "m"+zeros+" m l", scan(app.Range([]byte("b"), []byte("m-")), app.Reverse()))
	})
	require.Empty(t, r.Failures)
}

// The default timeout applies to each region, not to the whole call. Scans and range deletions can therefore cross any
// number of empty regions.
func TestDefaultTimeoutAppliesToEachEmptyRegion(t *testing.T) {
	t.Parallel()
	const regions, timeout = 300, 20 * time.Millisecond
	split := func(s *sim.World) {
		for i := range regions {
			require.True(t, s.Split(fmt.Appendf(nil, "m%03d", i)))
		}
	}
	for name, visit := range map[string]func(ctx context.Context, db *app.Client) error{
		"scan": func(ctx context.Context, db *app.Client) error {
			s, err := db.Snapshot(ctx)
			if err != nil {
				return err
			}
			return loopError(s.Scan(ctx))
		},
		"reverse scan": func(ctx context.Context, db *app.Client) error {
			s, err := db.Snapshot(ctx)
			if err != nil {
				return err
			}
			return loopError(s.Scan(ctx, app.Reverse()))
		},
		"delete range": func(ctx context.Context, db *app.Client) error {
			_, err := db.DeleteRange(ctx, app.AllKeys())
			return err
		},
		"raw scan": func(ctx context.Context, db *app.Client) error { return loopError(db.Raw().Scan(ctx)) },
		"raw delete range": func(ctx context.Context, db *app.Client) error {
			return db.Raw().DeleteRange(ctx, []byte{0}, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, _ *app.Client) {
				db := w.Client("hurried", app.WithDefaultTimeout(timeout))
				w.Do(split)
				var began, ended ports.Instant
				w.Do(func(s *sim.World) { began = s.Now() })
				w.NoErr(visit(w.Context(), db))
				w.Do(func(s *sim.World) { ended = s.Now() })
				require.Greater(t, ended.Sub(began), timeout, "there was time for all of them")
			})
			require.Empty(t, r.Failures)
		})
	}
}

// boundKeys is sorted. It includes immediate successors, and prefixes that have no upper bound.
var boundKeys = []string{
	"\x00", "a", "a\x00", "a\x00\x00", "a/", "a/1", "a/2", "a/3", "a0", "a\xff", "b", "b/1", "\xff", "\xff\xff",
}

// boundScan runs one of the methods that take scan options, and returns the keys.
type boundScan func(opts ...tikvx.ScanOption) ([]string, error)

// boundScans writes boundKeys as raw and as transactional keys, and returns each kind of scan by its method name.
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
	return keys, it.Err()
}

// boundsConfig has a keyspace, so that one client can use both raw and transactional keys.
var boundsConfig = sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 7, Name: "shop"}}}

// boundsModel is a list of scan options, and their meaning as predicates on keys.
type boundsModel struct {
	opts []tikvx.ScanOption
	// chosen is the predicate of the last Range or Prefix. inverted is true if that range ends before it starts.
	chosen   func(string) bool
	inverted bool
	bounds   []func(string) bool
	reverse  bool
	limit    int
}

// drawBounds draws a random list of scan options, each with one of the given names.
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
		clear(given) // the option must have copied the key
		m.opts = append(m.opts, o)
	}
	return m
}

// keys returns the keys that a scan of r with these options must yield.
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
	t.Parallel()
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
	t.Parallel()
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
	t.Parallel()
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

// A sample has the first pair of each region and every nth pair after it, in both directions and for any page size. No
// request's limit exceeds one page plus the first pair of the next page.
func TestSampleReturnsEveryNthPairOfEachRegion(t *testing.T) {
	t.Parallel()
	name := func(i int) []byte { return fmt.Appendf(nil, "k%03d", i) }
	rapid.Check(t, func(t *rapid.T) {
		count := rapid.IntRange(1, 80).Draw(t, "keys")
		bounds := rapid.SliceOfNDistinct(rapid.IntRange(1, 80), 0, 3, rapid.ID).Draw(t, "regions")
		step := rapid.OneOf(rapid.IntRange(1, 9), rapid.Just(math.MaxInt)).Draw(t, "step")
		page, limit := rapid.IntRange(1, 5).Draw(t, "page"), rapid.IntRange(1, 90).Draw(t, "limit")
		reverse := rapid.Bool().Draw(t, "reverse")
		opts := []app.ScanOption{app.Sample(step), app.PageSize(page), app.Limit(limit)}
		if reverse {
			opts = append(opts, app.Reverse())
		}
		slices.Sort(bounds)
		var cfg sim.Config
		for _, i := range bounds {
			cfg.Splits = append(cfg.Splits, name(i))
		}
		var want []string
		for n, counted, region := 0, 0, -1; n < count && len(want) < limit; n, counted = n+1, counted+1 {
			i := n
			if reverse {
				i = count - 1 - n
			}
			if at, _ := slices.BinarySearch(bounds, i+1); at != region {
				counted, region = 0, at
			}
			if counted%step == 0 {
				want = append(want, string(name(i)))
			}
		}
		runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
			require.NoError(t, db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
				for i := range count {
					require.NoError(t, tx.Put(name(i), name(i)))
				}
				return nil
			}))
			task.Sleep(time.Second) // wait until the secondaries are committed
			maxLimit := 0
			w.Intercept(ports.VerbScan, func(x *sim.Exchange) {
				maxLimit = max(maxLimit, int(x.Request.(*ports.ScanRequest).Limit))
			})
			snap, err := db.Snapshot(ctx)
			require.NoError(t, err)
			var got []string
			for kv, err := range snap.Scan(ctx, opts...) {
				require.NoError(t, err)
				require.Equal(t, kv.Key, kv.Value)
				got = append(got, string(kv.Key))
			}
			require.Equal(t, want, got)
			require.LessOrEqual(t, maxLimit, page+min(step-1, 1))
		})
	})
}

// The rows fill part of a page, exactly one page or several pages, in up to three regions.
func TestScansReturnAllRowsAcrossPagesAndRegions(t *testing.T) {
	t.Parallel()
	row := func(i int) string { return fmt.Sprintf("row%04d", i) }
	for _, rows := range []int{1, 10, 11, 256, 257, 768} {
		t.Run(fmt.Sprint(rows), func(t *testing.T) {
			c := newCluster(t, row(123), row(456))
			var keys, pairs []string
			for i := range rows {
				keys, pairs = append(keys, row(i)), append(pairs, fmt.Sprintf("%s=%d", row(i), i))
			}
			c.put(append(pairs, "other=1", "s=1")...)
			half := rows / 2
			require.Equal(t, strings.Join(pairs, " "), c.scan(app.Prefix([]byte("row"))))
			require.Equal(t, strings.Join(pairs[:half], " "), c.scan(app.Range([]byte("row"), []byte(row(half)))))
			require.Equal(t, strings.Join(keys, " "), c.scan(app.Prefix([]byte("row")), app.KeysOnly()))
			slices.Reverse(pairs)
			require.Equal(t, strings.Join(pairs, " "), c.scan(app.Prefix([]byte("row")), app.Reverse()))
		})
	}
}

func TestScansRespectBoundsInBothDirections(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "h", "m")
	_, pairs := letters()
	c.put(pairs...)
	require.Equal(t, strings.Join(pairs, " "), c.scan(app.Range([]byte("a"), nil)))
	require.Equal(t, strings.Join(pairs[:8], " "), c.scan(app.Range([]byte("a"), []byte("i"))))
	reversed := slices.Clone(pairs[:25])
	slices.Reverse(reversed)
	require.Equal(t, strings.Join(reversed, " "), c.scan(app.Range(nil, []byte("z")), app.Reverse()))
	require.Equal(t, strings.Join(reversed[17:], " "), c.scan(app.Range([]byte("a"), []byte("i")), app.Reverse()))
}
