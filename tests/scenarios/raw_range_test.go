package scenarios_test

import (
	"context"
	"fmt"
	"hash/crc64"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// ScanRanges returns the same pairs as a Scan of each range in turn, with any options and wherever the loop stops.
func TestScanRangesEqualsAScanOfEachRange(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t, "k2", "k5", "k50")
	for i := range 70 {
		c.rawPut(fmt.Sprintf("k%02d=%d", i, i))
	}
	raw := c.db.Raw()
	rapid.Check(t, func(t *rapid.T) {
		var opts []app.ScanOption
		if rapid.Bool().Draw(t, "reverse") {
			opts = append(opts, app.Reverse())
		}
		if rapid.Bool().Draw(t, "keys") {
			opts = append(opts, app.KeysOnly())
		}
		if limit := rapid.IntRange(0, 5).Draw(t, "limit"); limit > 0 {
			opts = append(opts, app.Limit(limit))
		}
		var ranges []app.KeyRange
		var want app.Pairs
		for range rapid.IntRange(0, 40).Draw(t, "ranges") {
			start := rapid.IntRange(0, 70).Draw(t, "start")
			end := rapid.IntRange(start, 71).Draw(t, "end")
			rng := app.KeyRange{Start: fmt.Appendf(nil, "k%02d", start), End: fmt.Appendf(nil, "k%02d", end)}
			ranges = append(ranges, rng)
			c.must(func(ctx context.Context) error {
				found, err := collect(raw.Scan(ctx, append(slices.Clip(opts), app.Range(rng.Start, rng.End))...))
				want = append(want, found...)
				return err
			})
		}
		until := rapid.IntRange(0, len(want)).Draw(t, "until")
		c.must(func(ctx context.Context) error {
			n := 0
			for kv, err := range raw.ScanRanges(ctx, ranges, opts...) {
				if err != nil {
					return err
				}
				require.Equal(t, want[n], kv)
				if n++; n == until {
					return nil
				}
			}
			require.Len(t, want, n)
			return nil
		})
	})
}

func TestScanRangesReadsShortRangesConcurrently(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t, "k2", "k5")
	c.rawPut("k1=1", "k3=3", "k6=6")
	raw := c.db.Raw()
	var ranges []app.KeyRange
	for i := range 10 {
		ranges = append(ranges, app.PrefixRange(fmt.Appendf(nil, "k%d", i)))
	}
	scan := func(ctx context.Context) (err error) {
		_, err = collect(raw.ScanRanges(ctx, ranges))
		return err
	}
	one := func(ctx context.Context) (err error) {
		_, err = collect(raw.Scan(ctx, app.Prefix([]byte("k1"))))
		return err
	}
	took := func(run func(context.Context) error) time.Duration {
		begin := c.w.Now()
		c.must(run)
		return c.w.Now().Sub(begin)
	}
	took(scan)
	require.Less(t, took(scan), 3*took(one))
}

func TestScanRangesRejectsInvalidArguments(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t)
	down := app.KeyRange{Start: []byte("b"), End: []byte("a")}
	for text, call := range map[string]func(context.Context, *app.Raw) error{
		"range 1": func(ctx context.Context, r *app.Raw) error {
			_, err := collect(r.ScanRanges(ctx, []app.KeyRange{{}, down}))
			return err
		},
		"Range": func(ctx context.Context, r *app.Raw) error {
			_, err := collect(r.ScanRanges(ctx, nil, app.Prefix([]byte("a"))))
			return err
		},
		"limit": func(ctx context.Context, r *app.Raw) error {
			_, err := collect(r.ScanRanges(ctx, nil, app.Limit(0)))
			return err
		},
	} {
		c.must(func(ctx context.Context) error {
			err := call(ctx, c.db.Raw())
			require.ErrorIs(t, err, app.ErrMisuse)
			require.ErrorContains(t, err, text)
			return nil
		})
	}
}

// ScanRanges returns the pairs of earlier ranges even if a later range cannot be read.
func TestScanRangesYieldsPairsBeforeAFailedRange(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{RawKeys: true, Splits: [][]byte{[]byte("m")}})
	require.NoError(t, err)
	defer w.Close()
	db, _, err := embed.Tasks(w, "client", 1)
	require.NoError(t, err)
	regions := w.Regions()
	w.Transfer(regions[0].ID, 1)
	w.Transfer(regions[1].ID, 2)
	done := false
	w.Go("client", func(task *sim.Task) {
		defer func() { done = true }()
		task.Sleep(time.Minute)
		ctx, cancel := embed.Context(w, time.Minute)
		defer cancel()
		raw := db.Raw()
		require.NoError(t, raw.Put(ctx, []byte("a"), []byte("1")))
		require.NoError(t, raw.Put(ctx, []byte("z"), []byte("1")))
		delayReplies(w, 2, time.Hour) // store 2 does not reply in time
		ranges := []app.KeyRange{{Start: []byte("a"), End: []byte("b")}, {Start: []byte("y")}}
		read := func(scan func(ctx context.Context, yield func(app.KV, error) bool)) (pairs int, first time.Duration) {
			ctx, cancel := embed.Context(w, 2*time.Second)
			defer cancel()
			began := w.Now()
			scan(ctx, func(_ app.KV, err error) bool {
				if err == nil && pairs == 0 {
					first = w.Now().Sub(began)
				}
				if err == nil {
					pairs++
				}
				return err == nil
			})
			return pairs, first
		}
		one, first := read(func(ctx context.Context, yield func(app.KV, error) bool) {
			for _, r := range ranges {
				raw.Scan(ctx, app.Range(r.Start, r.End))(yield)
			}
		})
		t.Logf("Scan of each range: %d pairs, the first after %v", one, first)
		all, first := read(func(ctx context.Context, yield func(app.KV, error) bool) { raw.ScanRanges(ctx, ranges)(yield) })
		t.Logf("ScanRanges: %d pairs, the first after %v", all, first)
		require.Equal(t, one, all)
	})
	w.Run(w.Now().Add(time.Hour), func() bool { return done })
	require.True(t, done)
}

// The checksum of a range depends only on its pairs, for any region boundaries and also with a stale region cache.
func TestRawChecksumDoesNotDependOnRegions(t *testing.T) {
	t.Parallel()
	table := crc64.MakeTable(crc64.ECMA)
	rapid.Check(t, func(t *rapid.T) {
		letters := rapid.StringMatching("[a-d]{1,3}")
		cuts := rapid.SliceOfNDistinct(letters, 0, 12, rapid.ID).Draw(t, "regions")
		slices.Sort(cuts)
		pairs := rapid.MapOfN(letters, rapid.StringN(0, 3, -1), 0, 20).Draw(t, "pairs")
		rng := keyRange(letters.Draw(t, "start"), rapid.SampledFrom([]string{"", "b", "dddd"}).Draw(t, "end"))
		if len(rng.End) > 0 && string(rng.Start) > string(rng.End) {
			rng.Start = nil
		}
		chooser := sim.NewSeeded(rapid.Uint64().Draw(t, "seed"), sim.AllFaults)
		cfg := sim.Config{RawKeys: true, Splits: keyList(cuts...), Chooser: chooser}
		runTask(t, cfg, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
			var want app.Checksum
			for k, v := range pairs {
				require.NoError(t, db.Raw().Put(ctx, []byte(k), []byte(v)))
				if rng.Contains([]byte(k)) {
					want.XOR ^= crc64.Checksum([]byte(k+v), table)
					want.Pairs++
					want.Bytes += uint64(len(k) + len(v))
				}
			}
			for _, k := range rapid.SliceOfN(letters, 0, 5).Draw(t, "splits") {
				w.Split([]byte(k)) // the client detects the split when a store returns a region error
			}
			sum, err := db.Raw().Checksum(ctx, rng)
			require.NoError(t, err)
			require.Equal(t, want, sum)
		})
	})
}

func TestRawChecksumRejectsInvalidArguments(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{RawKeys: true}, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
		_, err := db.Raw().Checksum(ctx, keyRange("b", "a"))
		require.ErrorIs(t, err, app.ErrMisuse)
		_, err = db.Raw(app.ColumnFamily("write")).Checksum(ctx, app.KeyRange{})
		require.ErrorIs(t, err, app.ErrMisuse)
		sum, err := db.Raw().Checksum(ctx, keyRange("a", "a"))
		require.NoError(t, err)
		require.Zero(t, sum)
	})
}

// The checksum covers only the keyspace's own pairs, and the byte count excludes the keyspace prefix.
func TestRawChecksumStaysInItsKeyspace(t *testing.T) {
	t.Parallel()
	one, wall, err := embed.Open(sim.Config{Keyspaces: testKeyspaces(), API: sim.APIV2}, app.WithKeyspace("app"))
	require.NoError(t, err)
	two, err := embed.Client(wall, "two", app.WithKeyspace("other"))
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for i := range 5 {
		require.NoError(t, one.Raw().Put(ctx, fmt.Appendf(nil, "k%d", i), []byte("abc")))
	}
	require.NoError(t, two.Raw().Put(ctx, []byte("k"), nil))
	sum, err := one.Raw().Checksum(ctx, app.KeyRange{})
	require.NoError(t, err)
	require.Equal(t, [2]uint64{5, 25}, [2]uint64{sum.Pairs, sum.Bytes})
	require.NoError(t, two.Close(ctx))
	require.NoError(t, one.Close(ctx))
}

// Region boundaries of raw keys in a keyspace can be arbitrary bytes, not only encoded keys.
func TestRawRangesCrossArbitraryRegionBoundaries(t *testing.T) {
	t.Parallel()
	r := simtest.Try(t, sim.Config{Keyspaces: testKeyspaces()}, 1, func(w *simtest.World, _ *app.Client) {
		db := w.Client("confined", app.WithKeyspace("app")).Raw()
		w.Do(func(s *sim.World) {
			for _, bound := range []string{"b", "m-and-more", "m-and-more-of-it"} {
				require.True(t, s.Split([]byte("r\x00\x00\x07"+bound)))
			}
		})
		keys := []string{"a", "b", "l", "m", "m-and-more", "z"}
		for _, k := range keys {
			w.NoErr(db.Put(w.Context(), []byte(k), nil))
		}
		scan := func(opts ...app.ScanOption) string {
			var list []string
			for kv, err := range db.Scan(w.Context(), opts...) {
				w.NoErr(err)
				list = append(list, string(kv.Key))
			}
			return strings.Join(list, " ")
		}
		require.Equal(t, "a b l m m-and-more z", scan())
		require.Equal(t, "z m-and-more m l b a", scan(app.Reverse()))
		w.NoErr(db.DeleteRange(w.Context(), []byte("b"), []byte("n")))
		require.Equal(t, "a z", scan())
	})
	require.Empty(t, r.Failures)
}

// No end key fits between the key "nnn" and a boundary that directly follows its encoding.
func TestRawDeleteRangeCrossesABoundaryThatDirectlyFollowsAKey(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 7, Name: "app"}}})
	c.db, _ = c.client("raw", app.WithKeyspace("app"))
	boundary := key.Codec{Mode: key.Raw, Keyspace: &key.Keyspace{ID: 7}}.RegionKey(nil, b("nnn"))
	boundary[len(boundary)-1]++
	require.True(t, c.w.Split(boundary))
	for _, tt := range []struct{ from, to, left string }{
		{"\x00", "", ""}, {"b", "z", "a z"}, {"nnn", "", "a n"}, {"nnn", "nnn\x00", "a n o z"}, {"", "nnn", "nnn o z"},
		{"nnn\x00", "", "a n nnn"},
	} {
		c.rawPut("a=v", "n=v", "nnn=v", "o=v", "z=v")
		c.must(func(ctx context.Context) error { return c.db.Raw().DeleteRange(ctx, b(tt.from), b(tt.to)) })
		require.Equal(t, tt.left, c.rawScan(c.db.Raw(), app.KeysOnly()), "%+v", tt)
	}
}
