package query_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/core/key"
)

// BenchmarkCoprocess shows how a query grows with its regions. Each region has two rows of 1 KiB. The time includes the
// simulated stores. With splits, every tenth region splits shortly before the query reaches it, which takes effect in
// the first iteration only: use -benchtime 1x.
func BenchmarkCoprocess(b *testing.B) {
	for _, splits := range []bool{false, true} {
		for _, regions := range []int{1_000, 10_000} {
			b.Run(fmt.Sprintf("splits=%t/regions=%d", splits, regions), func(b *testing.B) {
				withTable(b, regionsOf(regions, 2), 2*regions, func(w *planWorld) {
					w.put(string(make([]byte, 1<<10)), w.rows...)
					for len(w.Locks()) > 0 {
						w.parts(w.run())
					}
					benchmarkQuery(b, w, regions, splits)
				})
			})
		}
	}
}

// benchmarkQuery reports the time for each region, and the greatest growth of the live heap during a query.
func benchmarkQuery(b *testing.B, w *planWorld, regions int, splits bool) {
	liveHeap := func() int64 {
		b.StopTimer()
		defer b.StartTimer()
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before, peak := liveHeap(), int64(0)
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		parts, size := 0, 0
		for p, err := range w.run(query.InOrder()) {
			if err != nil {
				b.Fatal(err)
			}
			parts, size = parts+1, size+len(p.Data)
			if ahead := size/(2<<10) + 40; splits && parts%10 == 0 && ahead < regions {
				b.StopTimer()
				w.Split(key.Codec{}.RegionKey(nil, rowKey(2*ahead+1)))
				b.StartTimer()
			}
			if parts%(regions/5) == 0 {
				peak = max(peak, liveHeap()-before)
			}
		}
		require.Equal(b, len(w.rows)*(1+len(w.rows[0])+2+1<<10), size, "each row once")
	}
	b.StopTimer()
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*regions), "ns/region")
	b.ReportMetric(float64(peak), "peak-B")
}
