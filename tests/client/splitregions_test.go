package client_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func listRegionStarts(ctx context.Context, db *tikvx.Client) (starts []string, err error) {
	for r, err := range db.Admin().Regions(ctx, tikvx.KeyRange{}) {
		if err != nil {
			return starts, err
		}
		starts = append(starts, string(r.Range.Start))
	}
	return starts, nil
}

func TestRegionsOfASplitAreKnownWhenItReturns(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		regions, err := db.Admin().SplitRegions(w.Context(), keyList("c", "f", "k"))
		w.NoErr(err)
		for _, r := range regions {
			require.NotZero(w, r.Leader)
		}
		starts, err := listRegionStarts(w.Context(), db)
		w.NoErr(err)
		require.Equal(w, []string{"", "c", "f", "k"}, starts)
		report, err := db.Admin().ForEachRegion(w.Context(), tikvx.KeyRange{},
			func(context.Context, tikvx.KeyRange) error { return nil }, tikvx.Parallel(1))
		w.NoErr(err)
		require.Equal(w, 4, report.Regions)
	})
}

// gapsInPD is a cluster of four regions whose PD leaves the region at an index out of so many answers.
func gapsInPD(index int, answers *atomic.Int32) sim.Config {
	return sim.Config{
		Splits: keyList("c", "f", "k"), Faults: sim.FaultsOf(sim.FaultGapPD),
		Chooser: sim.ChooserFunc(func(site sim.Site, n int) int {
			switch {
			case site == sim.SiteGapPD && answers.Load() > 0:
				answers.Add(-1)
				return 1
			case site == sim.SiteOutage:
				return max(n-4+index, 0)
			}
			return 0
		}),
	}
}

func TestRegionsWaitsForGapsInPD(t *testing.T) {
	for index := range 4 {
		t.Run(fmt.Sprint(index), func(t *testing.T) {
			var answers atomic.Int32
			runOnWall(t, gapsInPD(index, &answers), func(t *testing.T, _ *sim.Wall, db *tikvx.Client) {
				answers.Store(5)
				starts, err := listRegionStarts(t.Context(), db)
				require.NoError(t, err)
				require.Equal(t, []string{"", "c", "f", "k"}, starts)
				require.Zero(t, answers.Load())
			})
		})
	}
}

func TestRegionsReportsAGapThatStays(t *testing.T) {
	var answers atomic.Int32
	runOnWall(t, gapsInPD(3, &answers), func(t *testing.T, _ *sim.Wall, db *tikvx.Client) {
		answers.Store(1000)
		starts, err := listRegionStarts(t.Context(), db)
		require.ErrorIs(t, err, tikvx.ErrUnavailable)
		require.Equal(t, []string{"", "c", "f"}, starts)
	})
}

func TestForEachRegionCoversAGapBeforeItsDeadline(t *testing.T) {
	var answers atomic.Int32
	runOnWall(t, gapsInPD(1, &answers), func(t *testing.T, _ *sim.Wall, db *tikvx.Client) {
		answers.Store(1000)
		for _, limit := range []time.Duration{20 * time.Millisecond, time.Second, 10 * time.Second} {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			report, err := db.Admin().ForEachRegion(ctx, tikvx.KeyRange{},
				func(ctx context.Context, _ tikvx.KeyRange) error { return ctx.Err() }, tikvx.Parallel(1))
			cancel()
			require.NoError(t, err, limit)
			require.Equal(t, tikvx.RangeReport{Regions: 3}, report)
		}
	})
}

func TestScatterWithoutWaitingGivesUpSoon(t *testing.T) {
	for name, cfg := range map[string]sim.Config{
		"hot": {HotTime: time.Hour}, "fewer replicas": {Stores: 2, MaxReplicas: 3},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, cfg, func(w *simtest.World, db *tikvx.Client) {
				commitPairs(w, db, "z", "1")
				began := time.Now()
				regions, err := db.Admin().SplitRegions(w.Context(), keyList("m"), tikvx.ScatterWithoutWaiting())
				require.ErrorIs(w, err, tikvx.ErrRejected)
				require.ErrorContains(w, err, name)
				require.Len(w, regions, 1)
				require.Less(w, time.Since(began), 5*time.Second)
			})
		})
	}
}

func TestScatterWaitsUntilARegionIsNoLongerHot(t *testing.T) {
	run(t, sim.Config{HotTime: time.Minute}, func(w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "z", "1")
		began := time.Now()
		_, err := db.Admin().SplitRegions(w.Context(), keyList("m"), tikvx.Scatter())
		w.NoErr(err)
		require.Greater(w, time.Since(began), 59*time.Second)
	})
}

func TestScatterOnASingleStoreReturnsAtOnce(t *testing.T) {
	run(t, sim.Config{Stores: 1, MaxReplicas: 3}, func(w *simtest.World, db *tikvx.Client) {
		began := time.Now()
		_, err := db.Admin().SplitRegions(w.Context(), keyList("m"), tikvx.Scatter())
		w.NoErr(err)
		require.Less(w, time.Since(began), time.Second)
	})
}
