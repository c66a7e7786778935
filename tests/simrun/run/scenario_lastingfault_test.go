package run

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestLastingFaultsBoundCallsAndUsage checks that during each lasting fault every call returns in time and the client's
// resource usage stays bounded.
func TestLastingFaultsBoundCallsAndUsage(t *testing.T) {
	for seed := range uint64(2 * numLastingFaults) {
		r := runLastingFaultScenario(seed*lastingFaultSeeds, nil)
		require.Empty(t, r.violations, "seed %d", seed)
		require.NotZero(t, r.served+r.failed, r.fault)
		t.Logf("%s: %d calls served, %d failed, %d in use", r.fault, r.served, r.failed, r.peakInUse)
	}
}

// TestLastingFaultsDoNotGrowHeap checks that, once pools and caches are warm, the heap of the client and the cluster
// grows only by the versions that the calls write.
func TestLastingFaultsDoNotGrowHeap(t *testing.T) {
	const warm, measured, perCall = 400, 400, 400
	for b := range numLastingFaults {
		var heap []int64
		r := &lastingFaultScenario{fault: b, duration: 12 * lastingFaultTime}
		r.afterCall = func() {
			if n := r.served + r.failed; n == warm || n == warm+measured {
				var m runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&m)
				heap = append(heap, int64(m.HeapAlloc))
			}
			if len(heap) == 2 && testing.Short() {
				r.duration = 0 // the callers stop
			}
		}
		require.Empty(t, r.run(1, nil).violations)
		require.Len(t, heap, 2, b)
		t.Logf("%s: %d bytes for each call", b, (heap[1]-heap[0])/measured)
		require.Less(t, heap[1]-heap[0], int64(measured*perCall), b)
	}
}
