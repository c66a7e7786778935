package query_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/ports"
)

// withBuckets runs a scenario on one region of 12 rows, whose three buckets PD knows.
func withBuckets(t *testing.T, scenario func(w *planWorld, lookups *int)) {
	withTable(t, sim.Config{BucketKeys: 4}, 12, func(w *planWorld) {
		w.Heal() // ends the periodic refresh
		require.True(t, w.RefreshBuckets(w.region(0).ID))
		w.sleep(time.Second)
		lookups := 0
		w.InterceptPD(func(x *sim.PDExchange) {
			if x.Query != nil && x.Query.Buckets {
				lookups++
			}
		})
		scenario(w, &lookups)
	})
}

func TestBucketsAreLoadedOnceAndDivideARegion(t *testing.T) {
	t.Parallel()
	withBuckets(t, func(w *planWorld, lookups *int) {
		require.Len(t, w.parts(w.run()), 1)
		require.Zero(t, *lookups)
		require.Equal(t, []int{4, 4, 4}, w.sizes(w.parts(
			query.Coprocess(w.ctx, w.snapshot(), descending, everything, query.ByBucket(), query.Descending()))))
		require.Equal(t, []int{4, 4, 4}, w.sizes(w.parts(w.run(query.ByBucket()))))
		require.Equal(t, 1, *lookups)
	})
}

func TestCostHasTheWaitForBuckets(t *testing.T) {
	t.Parallel()
	withBuckets(t, func(w *planWorld, _ *int) {
		const delay = 100 * time.Millisecond
		w.parts(w.run()) // caches the region and its store, but not the buckets
		var cost app.Cost
		s := w.snapshot(app.ReportCost(&cost))
		w.DelayPD("", delay)
		w.parts(query.Coprocess(w.ctx, s, ascending, everything, query.ByBucket()))
		require.InDelta(t, delay, cost.PD, float64(delay/4))
	})
}

func TestConcurrentQueriesShareALookupOfBuckets(t *testing.T) {
	t.Parallel()
	withBuckets(t, func(w *planWorld, lookups *int) {
		s := w.snapshot()
		var sizes [2][]int
		for i := range sizes {
			w.Go("query", func(*sim.Task) {
				sizes[i] = w.sizes(w.parts(query.Coprocess(w.ctx, s, ascending, everything, query.ByBucket())))
			})
		}
		w.sleep(time.Second)
		require.Equal(t, [2][]int{{4, 4, 4}, {4, 4, 4}}, sizes)
		require.Equal(t, 1, *lookups)
	})
}

func TestNewerBucketsAreLearnedFromTheStore(t *testing.T) {
	t.Parallel()
	withBuckets(t, func(w *planWorld, lookups *int) {
		w.parts(w.run(query.ByBucket()))
		for i := 12; i < 20; i++ {
			w.rows = append(w.rows, string(rowKey(i)))
		}
		w.put("v", w.rows[12:]...)
		require.True(t, w.RefreshBuckets(w.region(0).ID))
		parts := w.parts(w.run(query.ByBucket(), query.InOrder()))
		require.Equal(t, w.rows, w.keys(parts...))
		require.Len(t, parts, 5)
		w.watch(nil)
		require.Len(t, w.parts(w.run(query.ByBucket())), 5)
		require.Len(t, w.sent, 5, "the region cache has the new buckets")
		require.Equal(t, 1, *lookups)
	})
}

func TestBucketsOfALargerRegionAreClamped(t *testing.T) {
	t.Parallel()
	withBuckets(t, func(w *planWorld, _ *int) {
		w.splitAt(rowKey(6)) // PD keeps the old buckets for the upper half
		w.sleep(time.Second)
		w.parts(w.run())
		require.Equal(t, []int{6, 2, 4}, w.sizes(w.parts(w.run(query.ByBucket(), query.InOrder()))))
		require.Equal(t, []int{4, 2, 6}, w.sizes(w.parts(
			query.Coprocess(w.ctx, w.snapshot(), descending, everything, query.ByBucket(), query.Descending()))))

		require.True(t, w.RefreshBuckets(w.region(0).ID))
		w.sleep(time.Second)
		w.watch(nil)
		w.parts(w.run(query.ByBucket(), query.InOrder()))
		w.parts(w.run(query.ByBucket(), query.InOrder()))
		version := func(i int) uint64 { return w.sent[i].Request.(*ports.CoprocessorRequest).BucketVersion }
		require.Zero(t, version(0))
		require.Equal(t, w.Buckets(w.region(0).ID).Version, version(3), "a reply has named the version")
	})
}

func TestBucketsBeyondTheEndOfARegionAreIgnored(t *testing.T) {
	t.Parallel()
	withTable(t, sim.Config{BucketKeys: 4, LeftDerive: true}, 12, func(w *planWorld) {
		w.Heal()
		require.True(t, w.RefreshBuckets(w.region(0).ID))
		w.sleep(time.Second)
		w.splitAt(rowKey(6)) // PD keeps the old buckets for the lower half
		w.sleep(time.Second)
		require.Equal(t, []int{4, 2, 6}, w.sizes(w.parts(w.run(query.ByBucket(), query.InOrder()))))
	})
}

func TestQueryRunsWithoutBucketsIfPDIsSilent(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(5, 1), 5, func(w *planWorld) {
		w.InterceptPD(func(x *sim.PDExchange) { x.Drop() })
		began := w.Now()
		w.requireTable(w.parts(w.run(query.ByBucket())))
		require.Less(t, w.Now().Sub(began), 4*time.Second, "only one lookup has timed out")
	})
}

func TestBatchesHaveTheRegionsOfOneStore(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(24, 2), 48, func(w *planWorld) {
		w.watch(nil)
		parts := w.parts(w.run(query.ByStore(4)))
		w.requireTable(parts)
		require.Len(t, w.sent, 6, "three stores lead eight regions each")
		for _, p := range parts {
			r, _ := w.Region(p.Region.ID)
			leader, _ := r.Peer(r.Leader)
			require.Equal(t, leader.Store, p.Store)
			require.EqualValues(t, 2, p.Work.Keys)
		}
	})
}

func TestBatchedTasksSucceedAndFailOneByOne(t *testing.T) {
	t.Parallel()
	busy := &ports.RegionFault{Kind: ports.FaultServerIsBusy, Backoff: time.Millisecond}
	for name, c := range map[string]struct {
		change   func(*ports.CoprocessorReply)
		requests int
		err      error
	}{
		"own region fails": {change: func(r *ports.CoprocessorReply) { r.Fault = busy }, requests: 2},
		"task fails":       {change: func(r *ports.CoprocessorReply) { r.Tasks[1].Fault = busy }, requests: 2},
		"task times out":   {change: func(r *ports.CoprocessorReply) { r.Tasks[0].Text = "timeout after 1s" }, requests: 2},
		"task is missing":  {change: func(r *ports.CoprocessorReply) { r.Tasks = r.Tasks[1:] }, requests: 2},
		"other order":      {change: func(r *ports.CoprocessorReply) { slices.Reverse(r.Tasks) }, requests: 1},
		"all are refused":  {change: func(r *ports.CoprocessorReply) { r.Fault, r.Tasks = busy, nil }, requests: 4},
		"task is rejected": {change: func(r *ports.CoprocessorReply) { r.Tasks[1].Text = "no" }, err: app.ErrRejected},
		"task comes twice": {change: func(r *ports.CoprocessorReply) { r.Tasks[1] = r.Tasks[0] }, err: app.ErrProtocol},
	} {
		cfg := regionsOf(3, 2)
		cfg.Stores = 1
		withTable(t, cfg, 6, func(w *planWorld) {
			w.watch(func(x *sim.Exchange, _ *ports.CoprocessorRequest) {
				if len(w.sent) == 1 {
					x.OnReply(func(r ports.Reply) { c.change(r.(*ports.CoprocessorReply)) })
				}
			})
			parts, err := collectParts(w.run(query.ByStore(3)))
			if require.ErrorIs(t, err, c.err, name); err == nil {
				w.requireTable(parts)
				require.Len(t, w.sent, c.requests, name)
			}
		})
	}
}

func TestLockOfABatchedTaskIsResolvedBeforeItsRetry(t *testing.T) {
	t.Parallel()
	cfg := regionsOf(3, 2)
	cfg.Stores = 1
	withTable(t, cfg, 6, func(w *planWorld) {
		w.abandonWrite(true, 0, 5)
		w.watch(nil)
		w.requireTable(w.parts(w.run(query.ByStore(3))))
		require.Len(t, w.sent, 2)
		require.Equal(t, w.region(5).ID, w.sent[1].Header.Region.ID)
	})
}

func cachedParts(parts []query.Part) (cached []bool) {
	for _, p := range parts {
		cached = append(cached, p.Cached)
	}
	return cached
}

func TestCacheServesUnchangedRegions(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(2, 3), 6, func(w *planWorld) {
		opts := []query.PlanOption{query.InOrder(), query.Pages(2, 2), query.CacheResults(query.NewResultCache(1 << 20))}
		first := w.parts(w.run(opts...))
		require.Equal(t, []bool{false, false, false, false}, cachedParts(first))
		for range 2 {
			for _, p := range first {
				clear(p.Data) // a part belongs to its caller
			}
			first = w.parts(w.run(opts...))
			require.Equal(t, []bool{true, true, true, true}, cachedParts(first))
			require.Equal(t, w.rows, w.keys(first...))
		}

		old := w.snapshot()
		w.put("new", w.rows[4])
		parts := w.parts(w.run(opts...))
		require.Equal(t, []bool{true, true, false, false}, cachedParts(parts))
		require.Equal(t, "new", string(w.pairs(parts...)[4].Value))

		parts = w.parts(query.Coprocess(w.ctx, old, ascending, everything, opts...))
		require.Equal(t, "v", string(w.pairs(parts...)[4].Value), "an older reader does not get the newer result")
		require.Equal(t, "new", string(w.pairs(w.parts(w.run(opts...))...)[4].Value), "nor a newer reader the older")
	})
}

func TestCacheDistinguishesPlansRangesPagesAndIsolation(t *testing.T) {
	t.Parallel()
	withTable(t, sim.Config{}, 6, func(w *planWorld) {
		cache := query.CacheResults(query.NewResultCache(1 << 20))
		w.parts(w.run(cache))
		s := w.snapshot()
		for name, parts := range map[string][]query.Part{
			"plan":      w.parts(query.Coprocess(w.ctx, s, descending, everything, cache)),
			"ranges":    w.parts(query.Coprocess(w.ctx, s, ascending, []app.KeyRange{rowRange(1, 3)}, cache)),
			"rows":      w.parts(w.run(cache, query.Pages(4, 4))),
			"bytes":     w.parts(w.run(cache, query.PageBytes(40))),
			"isolation": w.parts(query.Coprocess(w.ctx, s.With(app.ReadCommitted()), ascending, everything, cache)),
		} {
			require.NotContains(t, cachedParts(parts), true, name)
		}
		require.Equal(t, []bool{true}, cachedParts(w.parts(w.run(cache))))
	})
}

func TestFullCacheDropsTheLeastRecentlyUsedResult(t *testing.T) {
	t.Parallel()
	withTable(t, sim.Config{}, 6, func(w *planWorld) {
		w.put(string(make([]byte, 9_000)), w.rows...)
		cache := query.CacheResults(query.NewResultCache(40_000))
		cached := func(from, to int) bool {
			return w.parts(query.Coprocess(w.ctx, w.snapshot(), ascending, []app.KeyRange{rowRange(from, to)}, cache))[0].Cached
		}
		var hits []bool
		for _, i := range []int{0, 1, 2, 3, 0, 4, 0, 2, 1} {
			hits = append(hits, cached(i, i+1))
		}
		require.Equal(t, []bool{false, false, false, false, true, false, true, true, false}, hits)
		for range 2 {
			require.False(t, cached(0, 2), "a large result is not cached")
		}
	})
}
