package client_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// bounds writes the bounds of regions, as users know them.
func bounds(regions func(func(app.Region, error) bool)) (string, error) {
	text := ""
	for r, err := range regions {
		if err != nil {
			return text, err
		}
		text += fmt.Sprintf("[%q,%q)", r.Range.Start, r.Range.End)
	}
	return text, nil
}

// TestRegions: the regions of a range have the bounds that users know, in clusters of both kinds of keys.
func TestRegions(t *testing.T) {
	t.Parallel()
	for _, raw := range []bool{false, true} {
		cfg := sim.Config{RawKeys: raw, Splits: [][]byte{[]byte("c"), []byte("f"), []byte("k")}}
		runTask(t, cfg, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
			admin := db.Admin()
			if raw {
				admin = admin.Raw()
			}
			for r, want := range map[*app.KeyRange]string{
				{}:                   `["","c")["c","f")["f","k")["k","")`,
				{Start: []byte("d")}: `["c","f")["f","k")["k","")`,
				{End: []byte("f")}:   `["","c")["c","f")`,
				{Start: []byte("c"), End: []byte("c\x00")}: `["c","f")`,
				{Start: []byte("c"), End: []byte("c")}:     "",
			} {
				got, err := bounds(admin.Regions(ctx, *r))
				require.NoError(t, err)
				require.Equal(t, want, got)
			}
			for range admin.Regions(ctx, app.KeyRange{}) {
				break // a loop may end early
			}
			stores, err := admin.Stores(ctx)
			require.NoError(t, err)
			require.Len(t, stores, 3)
			require.NotEmpty(t, stores[0].Address)
			require.EqualValues(t, sim.ClusterID, admin.ClusterID())
		})
	}
}

// TestManyRegions: PD tells of them page by page.
func TestManyRegions(t *testing.T) {
	t.Parallel()
	var cfg sim.Config
	for i := range 1300 {
		cfg.Splits = append(cfg.Splits, fmt.Appendf(nil, "k%04d", i))
	}
	runTask(t, cfg, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
		n, last := 0, ""
		for r, err := range db.Admin().Regions(ctx, app.KeyRange{}) {
			require.NoError(t, err)
			require.Equal(t, last, string(r.Range.Start))
			n, last = n+1, string(r.Range.End)
		}
		require.Equal(t, 1301, n)
		report, err := db.Admin().ForEachRegion(ctx, keyRange("k0100", "k1200"),
			func(context.Context, app.KeyRange) error { return nil }, app.Parallel(1))
		require.NoError(t, err)
		require.Equal(t, app.RangeReport{Regions: 1100}, report)
	})
}

// TestForEachRegion reads all keys region by region, while regions are split, merged and moved, and parts fail. Each
// key is read exactly once, and each part that has failed is in the report.
func TestForEachRegion(t *testing.T) {
	t.Parallel()
	const keys = 300
	splits := [][]byte{[]byte("k050"), []byte("k100"), []byte("k250"), []byte("m")}
	simtest.RunBoth(t, sim.Config{Splits: splits, Faults: sim.AllFaults}, func(w *simtest.World, _ *app.Client) {
		db := w.Client("reader", app.WithDefaultTimeout(10*time.Minute))
		w.NoErr(db.Update(w.Context(), oldKeys(keys)))
		w.Go("reader", func(ctx context.Context) error {
			snap, err := db.Snapshot(ctx)
			if err != nil {
				return err
			}
			var mu sync.Mutex
			seen, calls, broken := []string{}, 0, errors.New("broken")
			parts, rest := 0, []app.KeyRange{{}}
			for len(rest) > 0 {
				report, err := db.Admin().ForEachRegion(ctx, rest[0], func(ctx context.Context, r app.KeyRange) error {
					var found []string
					for kv, err := range snap.Scan(ctx, app.Range(r.Start, r.End), app.KeysOnly()) {
						if err != nil {
							return err
						}
						found = append(found, string(kv.Key))
					}
					mu.Lock()
					defer mu.Unlock()
					if calls++; calls%5 == 0 {
						return broken
					}
					seen = append(seen, found...)
					return nil
				}, app.Parallel(1+w.Choose(4)))
				parts += report.Regions
				if (err == nil) != (len(report.Rest) == 0) || err != nil && !errors.Is(err, broken) {
					return fmt.Errorf("%w, with a rest of %d ranges", err, len(report.Rest))
				}
				rest = append(report.Rest, rest[1:]...)
			}
			slices.Sort(seen)
			if n := len(seen); n != keys+1 || len(slices.Compact(seen)) != n || parts == 0 {
				return fmt.Errorf("%d keys were seen in %d parts", n, parts)
			}
			return nil
		})
		w.WaitFor(20*time.Second, 5*time.Minute)
	})
}

// TestForEachRegionEnds: what ends a function ends the call, and it is told what makes no sense.
func TestForEachRegionEnds(t *testing.T) {
	t.Parallel()
	db, _, err := embed.Open(sim.Config{Splits: [][]byte{[]byte("c"), []byte("f"), []byte("k")}})
	require.NoError(t, err)
	defer db.Close(t.Context())
	admin, nothing := db.Admin(), func(context.Context, app.KeyRange) error { return nil }

	for _, parallel := range []app.RangeOption{app.Parallel(1), app.Parallel(3)} {
		require.PanicsWithValue(t, "oops", func() {
			_, _ = admin.ForEachRegion(t.Context(), app.KeyRange{}, func(context.Context, app.KeyRange) error {
				panic("oops")
			}, parallel)
		})
		ended := make(chan bool)
		go func() {
			defer close(ended)
			_, _ = admin.ForEachRegion(t.Context(), app.KeyRange{}, func(context.Context, app.KeyRange) error {
				runtime.Goexit()
				return nil
			}, parallel)
			ended <- true
		}()
		_, returned := <-ended
		require.False(t, returned)
	}
	var reports []app.RangeReport
	report, err := admin.ForEachRegion(t.Context(), app.KeyRange{}, nothing, app.OnProgress(func(r app.RangeReport) {
		reports = append(reports, r)
	}))
	require.NoError(t, err)
	require.Len(t, reports, 4)
	require.Equal(t, report, reports[3])
	require.NotEmpty(t, reports[0].Rest)

	for _, opts := range [][]app.RangeOption{{app.Parallel(-1)}, {app.Parallel(65)}} {
		_, err = admin.ForEachRegion(t.Context(), app.KeyRange{}, nothing, opts...)
		require.ErrorIs(t, err, app.ErrMisuse)
	}
	_, err = admin.ForEachRegion(t.Context(), keyRange("b", "a"), nothing)
	require.ErrorIs(t, err, app.ErrMisuse)
	_, err = admin.ForEachRegion(t.Context(), app.KeyRange{}, nil)
	require.ErrorIs(t, err, app.ErrMisuse)
	require.NoError(t, db.Close(t.Context()))
	report, err = admin.ForEachRegion(t.Context(), keyRange("a", "b"), nothing)
	require.ErrorIs(t, err, app.ErrClosed)
	require.Equal(t, []app.KeyRange{keyRange("a", "b")}, report.Rest)
}

// parts writes the buckets of a range as the regions' keys, each region on its own.
func parts(ctx context.Context, t *testing.T, admin *app.Admin, r app.KeyRange) (text string) {
	last := app.Region{}
	for b, err := range admin.Buckets(ctx, r) {
		require.NoError(t, err)
		if b.Region.ID != last.ID {
			text += " |"
		}
		last = b.Region
		text += fmt.Sprintf(" %s-%s", b.Range.Start, b.Range.End)
	}
	return text
}

// TestBuckets: buckets cover the keys of their regions without gaps. A region of which PD has none is one.
func TestBuckets(t *testing.T) {
	t.Parallel()
	for _, raw := range []bool{false, true} {
		cfg := sim.Config{RawKeys: raw, BucketKeys: 2, Splits: keyList("m")}
		runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
			admin := db.Admin()
			if raw {
				admin = admin.Raw()
			}
			for _, k := range []string{"a", "b", "c", "d", "e", "f", "p"} {
				if raw {
					require.NoError(t, db.Raw().Put(ctx, []byte(k), []byte("v")))
				} else {
					require.NoError(t, put(ctx, db, k, "v"))
				}
			}
			require.Equal(t, " | -m | m-", parts(ctx, t, admin, app.KeyRange{}), "PD has no buckets yet")
			require.True(t, w.RefreshBuckets(w.Regions()[0].ID))
			task.Sleep(time.Minute)
			require.Equal(t, " | -c c-e e-m | m-", parts(ctx, t, admin, app.KeyRange{}))
			require.Equal(t, " | c-e", parts(ctx, t, admin, keyRange("d", "d\x00")))
			require.Equal(t, " | e-m | m-", parts(ctx, t, admin, keyRange("e", "z")))
			require.Empty(t, parts(ctx, t, admin, keyRange("e", "e")))

			for range admin.Buckets(ctx, app.KeyRange{}) {
				break // a loop may end early
			}
		})
	}
}
