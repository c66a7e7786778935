package scenarios_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// The keys may be unsorted, repeated or already region boundaries, and may be raw or transactional.
func TestSplitRegionsStartsARegionAtEachKey(t *testing.T) {
	t.Parallel()
	for _, raw := range []bool{false, true} {
		cfg := sim.Config{RawKeys: raw, Splits: keyList("f")}
		runTask(t, cfg, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
			admin := db.Admin()
			if raw {
				admin = admin.Raw()
			}
			for range 2 {
				regions, err := admin.SplitRegions(ctx, keyList("k", "f", "c", "k", "p"))
				require.NoError(t, err)
				got := ""
				for _, r := range regions {
					got += fmt.Sprintf("[%s,%s)", r.Range.Start, r.Range.End)
				}
				require.Equal(t, "[c,f)[f,k)[k,p)[p,)", got)
				require.Len(t, w.Regions(), 5)
			}
			regions, err := admin.SplitRegions(ctx, nil, app.Scatter())
			require.NoError(t, err)
			require.Empty(t, regions)
			_, err = admin.SplitRegions(ctx, keyList("a", ""))
			require.ErrorIs(t, err, app.ErrMisuse)
			_, err = admin.SplitRegions(ctx, [][]byte{make([]byte, 1<<20)})
			require.ErrorIs(t, err, app.ErrTooLarge)
			require.Len(t, w.Regions(), 5)
		})
	}
}

// Two regions have merged, but the region cache still has both. SplitRegions must split at the old boundary again.
func TestSplitIsNotSkippedForAStaleCachedBoundary(t *testing.T) {
	t.Parallel()
	for _, more := range [][]string{nil, {"x"}} {
		runTask(t, sim.Config{Splits: keyList("m")}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
			require.NoError(t, put(ctx, db, "a", "1"))
			require.NoError(t, put(ctx, db, "m", "1")) // the region cache now has both regions
			regions := w.Regions()
			require.True(t, w.Merge(regions[1].ID, regions[0].ID))
			task.Sleep(time.Minute)
			require.Len(t, w.Regions(), 1)
			_, err := db.Admin().SplitRegions(ctx, keyList(append(more, "m")...))
			require.NoError(t, err)
			require.Len(t, w.Regions(), 2+len(more))
		})
	}
}

// TiKV splits at a different key if a raw key looks like an encoded key with a timestamp.
func TestSplitAtADifferentKeyIsReported(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{RawKeys: true}, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
		_, err := db.Admin().Raw().SplitRegions(ctx, keyList("12345\x00\x00\x00\xfctail"))
		require.ErrorIs(t, err, app.ErrRejected)
		require.Equal(t, app.Unknown, app.OutcomeOf(err))
	})
}

func TestManySplitKeysAreSentInBoundedBatches(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		var keys [][]byte
		for i := range 3000 {
			keys = append(keys, fmt.Appendf(nil, "k%04d", i))
		}
		requests, maxKeys := 0, 0
		w.Intercept(ports.VerbSplitRegion, func(x *sim.Exchange) {
			requests, maxKeys = requests+1, max(maxKeys, len(x.Request.(*ports.SplitRegionRequest).Keys))
		})
		regions, err := db.Admin().SplitRegions(ctx, keys, app.Scatter())
		require.NoError(t, err)
		require.Len(t, regions, 3000)
		require.LessOrEqual(t, maxKeys, 256)
		require.Less(t, requests, 20)
		for i, r := range regions {
			require.Equal(t, string(keys[i]), string(r.Range.Start))
		}
	})
}

// Clients split at random keys while regions split, merge and move, and requests and replies are lost. Each successful
// call must return regions that start at its keys.
func TestSplitRegionsReturnsCorrectRegionsUnderFaults(t *testing.T) {
	t.Parallel()
	simtest.RunBoth(t, sim.Config{Splits: keyList("k20", "k50"), Faults: sim.AllFaults},
		func(w *simtest.World, _ *app.Client) {
			w.NoErr(w.Client("writer", app.WithDefaultTimeout(5*time.Minute)).Update(w.Context(), putOldKeys(50)))
			for n := range 2 {
				db := w.Client(fmt.Sprint("splitter-", n), app.WithDefaultTimeout(5*time.Minute))
				w.Go(fmt.Sprint("splitter-", n), func(ctx context.Context) error {
					random := rand.New(rand.NewPCG(w.Seed(), uint64(n)))
					for range 6 {
						var keys [][]byte
						for i := random.IntN(3); i < 100; i += 1 + random.IntN(40) {
							keys = append(keys, fmt.Appendf(nil, "k%03d", i))
						}
						var opts []app.SplitOption
						if random.IntN(2) == 0 {
							opts = append(opts, app.Scatter())
						}
						regions, err := db.Admin().SplitRegions(ctx, keys, opts...)
						if errors.Is(err, app.ErrRejected) && len(regions) == len(keys) {
							continue // a region was merged before PD scattered it
						}
						if err != nil {
							return err
						}
						for i, r := range regions {
							if string(r.Range.Start) != string(keys[i]) || r.Range.Empty() {
								return fmt.Errorf("[%s,%s) for %s", r.Range.Start, r.Range.End, keys[i])
							}
						}
					}
					return nil
				})
			}
			w.WaitFor(20*time.Second, 30*time.Minute)
		})
}

// A region that PD does not scatter is reported, and does not prevent the scattering of other regions.
func TestHotRegionDoesNotStopOtherScatters(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	defer w.Close()
	var hot ports.RegionID // the first region that PD is asked to scatter, which it always rejects
	asked := map[ports.RegionID]bool{}
	onAdminReply(w, func(x *sim.PDExchange, reply *ports.AdminReply) {
		for _, id := range x.Admin.Regions {
			hot, asked[id] = cmp.Or(hot, id), true
		}
		if slices.Contains(x.Admin.Regions, hot) && !slices.Contains(reply.Failed, hot) {
			reply.Failed = append(reply.Failed, hot)
		}
	})
	db, _, err := embed.Tasks(w, "client", 1)
	require.NoError(t, err)
	var keys [][]byte
	for i := range 200 {
		keys = append(keys, fmt.Appendf(nil, "k%03d", i))
	}
	done := false
	w.Go("admin", func(*sim.Task) {
		_, err = db.Admin().SplitRegions(context.Background(), keys, app.Scatter())
		done = true
	})
	require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return done }))
	require.ErrorIs(t, err, app.ErrRejected)
	require.Len(t, asked, len(keys))
}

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
	t.Parallel()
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

// configWithGapsInPD configures four regions, and a PD that omits the region at index from its replies. answers is the
// number of replies that still omit the region; each such reply decrements it.
func configWithGapsInPD(index int, answers *atomic.Int32) sim.Config {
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
	t.Parallel()
	for index := range 4 {
		t.Run(fmt.Sprint(index), func(t *testing.T) {
			var answers atomic.Int32
			runOnWall(t, configWithGapsInPD(index, &answers), func(t *testing.T, _ *sim.Wall, db *tikvx.Client) {
				answers.Store(5)
				starts, err := listRegionStarts(t.Context(), db)
				require.NoError(t, err)
				require.Equal(t, []string{"", "c", "f", "k"}, starts)
				require.Zero(t, answers.Load())
			})
		})
	}
}

func TestRegionsReportsAPersistentGap(t *testing.T) {
	t.Parallel()
	var answers atomic.Int32
	runOnWall(t, configWithGapsInPD(3, &answers), func(t *testing.T, _ *sim.Wall, db *tikvx.Client) {
		answers.Store(1000)
		starts, err := listRegionStarts(t.Context(), db)
		require.ErrorIs(t, err, tikvx.ErrUnavailable)
		require.Equal(t, []string{"", "c", "f"}, starts)
	})
}

func TestForEachRegionCoversAGapBeforeItsDeadline(t *testing.T) {
	t.Parallel()
	var answers atomic.Int32
	runOnWall(t, configWithGapsInPD(1, &answers), func(t *testing.T, _ *sim.Wall, db *tikvx.Client) {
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
	t.Parallel()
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
	t.Parallel()
	run(t, sim.Config{HotTime: time.Minute}, func(w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "z", "1")
		began := time.Now()
		_, err := db.Admin().SplitRegions(w.Context(), keyList("m"), tikvx.Scatter())
		w.NoErr(err)
		require.Greater(w, time.Since(began), 59*time.Second)
	})
}

func TestScatterOnASingleStoreReturnsAtOnce(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{Stores: 1, MaxReplicas: 3}, func(w *simtest.World, db *tikvx.Client) {
		began := time.Now()
		_, err := db.Admin().SplitRegions(w.Context(), keyList("m"), tikvx.Scatter())
		w.NoErr(err)
		require.Less(w, time.Since(began), time.Second)
	})
}
