package scenarios_test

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

// formatBounds formats the key ranges of regions.
func formatBounds(regions func(func(app.Region, error) bool)) (string, error) {
	text := ""
	for r, err := range regions {
		if err != nil {
			return text, err
		}
		text += fmt.Sprintf("[%q,%q)", r.Range.Start, r.Range.End)
	}
	return text, nil
}

// Regions returns bounds as user keys, in both raw and transactional clusters.
func TestRegionsReturnsBoundsAsUserKeys(t *testing.T) {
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
				got, err := formatBounds(admin.Regions(ctx, *r))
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

func TestRegionsAreListedAcrossPages(t *testing.T) {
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

// All keys are read region by region while regions split, merge and move, and every fifth call fails. Each key is read
// exactly once, and the report lists each failed part.
func TestForEachRegionVisitsEachKeyOnceUnderFaults(t *testing.T) {
	t.Parallel()
	const keys = 300
	splits := [][]byte{[]byte("k050"), []byte("k100"), []byte("k250"), []byte("m")}
	simtest.RunBoth(t, sim.Config{Splits: splits, Faults: sim.AllFaults}, func(w *simtest.World, _ *app.Client) {
		db := w.Client("reader", app.WithDefaultTimeout(10*time.Minute))
		w.NoErr(db.Update(w.Context(), putOldKeys(keys)))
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

// A panic or Goexit in the function reaches the caller. Invalid arguments are ErrMisuse.
func TestForEachRegionPropagatesPanicsAndChecksArguments(t *testing.T) {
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

// formatBuckets formats the buckets of a range, with a "|" before each region.
func formatBuckets(ctx context.Context, t *testing.T, admin *app.Admin, r app.KeyRange) (text string) {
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

// A region for which PD has no buckets counts as one bucket.
func TestBucketsCoverTheirRegionsWithoutGaps(t *testing.T) {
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
			require.Equal(t, " | -m | m-", formatBuckets(ctx, t, admin, app.KeyRange{}), "PD has no buckets yet")
			require.True(t, w.RefreshBuckets(w.Regions()[0].ID))
			task.Sleep(time.Minute)
			require.Equal(t, " | -c c-e e-m | m-", formatBuckets(ctx, t, admin, app.KeyRange{}))
			require.Equal(t, " | c-e", formatBuckets(ctx, t, admin, keyRange("d", "d\x00")))
			require.Equal(t, " | e-m | m-", formatBuckets(ctx, t, admin, keyRange("e", "z")))
			require.Empty(t, formatBuckets(ctx, t, admin, keyRange("e", "e")))

			for range admin.Buckets(ctx, app.KeyRange{}) {
				break // a loop may end early
			}
		})
	}
}
