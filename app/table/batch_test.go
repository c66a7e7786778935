package table_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
)

// batches runs a build of one index, and returns the number of keys that each batch has examined.
func (w world) batches(t recs, opts table.BuildOptions) (sizes []int) {
	last := 0
	opts.OnProgress = func(p table.Progress) {
		if p.Examined > last {
			sizes, last = append(sizes, p.Examined-last), p.Examined
		}
	}
	w.NoErr(t.Build(w.ctx, w.db, opts))
	return sizes
}

// spread returns a cluster whose index of cities has a hundred regions, and records whose entries are spread over them.
func spread(n int) (cfg sim.Config, all []rec) {
	for i := range 100 {
		cfg.Splits = append(cfg.Splits, cities.Key(fmt.Sprintf("%02d", i)))
	}
	for i := range n {
		all = append(all, rec{ID: fmt.Sprintf("%06d", i), City: fmt.Sprintf("%04d", i*6181%10_000)})
	}
	return cfg, all
}

func TestBuildRejectsABadBatchSize(t *testing.T) {
	run(t, func(w world) {
		w.onRequests(func(*sim.Exchange) { w.Errorf("a request was sent") })
		for _, size := range []int{-1, 1, 127, 65_537} {
			err := withCity.Build(w.ctx, w.db, table.BuildOptions{BatchSize: size})
			require.ErrorIs(w, err, app.ErrMisuse)
			require.ErrorContains(w, err, fmt.Sprint("(BatchSize): must be 0, or from 128 to 65536, but is ", size))
		}
	})
}

func TestBatchesGrowToBatchSize(t *testing.T) {
	for size, want := range map[int][]int{
		0:      {128, 128, 128, 128, 128, 128, 128, 104},
		128:    {128, 128, 128, 128, 128, 128, 128, 104},
		300:    {128, 256, 300, 300, 16},
		65_536: {128, 256, 512, 104},
	} {
		run(t, func(w world) {
			w.fill(bare, 1000)
			require.Equal(w, want, w.batches(withCity, table.BuildOptions{BatchSize: size}))
			w.requireReady("city")
		})
	}
}

// The stores are 20 ms away. By default, a billion records would take weeks, with over a request for each record.
func TestLargeBatchesSaveTimeAndRequests(t *testing.T) {
	const n = 32_000
	cfg, all := spread(n)
	runOn(t, cfg, func(w world) {
		w = w.with("fast")
		w.do(put(bare, all...))
		w.startBuild(withCity)
		time.Sleep(2 * time.Minute)
		requests, began := 0, time.Now()
		w.onRequests(func(x *sim.Exchange) { requests++; x.Delay(20 * time.Millisecond) })
		sizes := w.batches(withCity, table.BuildOptions{BatchSize: 16_384})
		require.Less(w, time.Since(began).Hours()*1e9/n, 48.0)
		require.Less(w, requests, n/5)
		require.Greater(w, slices.Max(sizes), 4096)
		w.NoErr(w.check(withCity))
	})
}

// padded returns small records, followed by large ones, and then small ones again.
func padded(before, large, bytes int) (all []rec) {
	for i := range before + large + 10 {
		all = append(all, rec{ID: fmt.Sprintf("%06d", i), City: "a"})
		if i >= before && i < before+large {
			all[i].Email = strings.Repeat("x", bytes)
		}
	}
	return all
}

// The third batch may examine 512 records, which would exceed its budget of 1 MiB.
func TestBatchStopsReadingRecordsAtItsBudget(t *testing.T) {
	run(t, func(w world) {
		w.do(put(bare, padded(384, 400, 5000)...))
		sizes := w.batches(withCity, table.BuildOptions{BatchSize: 512})
		require.InDelta(w, 1<<20/5000, sizes[2], 5)
		w.requireReady("city")
	})
}

// A batch that stops at its budget has not seen the last key, even if it is the first batch among the records.
func TestBuildContinuesAfterAFirstBatchThatStopsAtItsBudget(t *testing.T) {
	run(t, func(w world) {
		w.do(put(bare, padded(0, 300, 5000)...))
		var strays []txnFunc // they let the batches grow before these reach the records
		for i := range 400 {
			strays = append(strays, bypass(cities.Key(fmt.Sprint("stray", i)), string(ids.Key("none"))))
		}
		w.startBuild(withCity)
		w.do(inOrder(strays...))
		sizes := w.batches(withCity, table.BuildOptions{BatchSize: 512})
		require.InDelta(w, 1<<20/5000, sizes[3], 5)
		w.requireReady("city")
	})
}

// The fifth batch may examine 2,048 entries, but the records of its first 1,024 exceed the budget of 4 MiB.
func TestRepairStopsReadingRecordsAtItsBudget(t *testing.T) {
	run(t, func(w world) {
		w.do(put(withCity, padded(1920, 1100, 4200)...), bypass(cities.Key("b"), string(ids.Key("none"))))
		sizes := w.batches(withCity, table.BuildOptions{BatchSize: 2048, Repair: true})
		require.Equal(w, []int{128, 256, 512, 1024, 1024}, sizes[:5])
		w.requireReady("city")
	})
}
