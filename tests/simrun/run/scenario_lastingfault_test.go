package run

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestLastingFaultsDoNotGrowHeap checks that, once pools and caches are warm, the heap of the client and the cluster
// grows only by the versions that the calls write.
func TestLastingFaultsDoNotGrowHeap(t *testing.T) {
	const warm, measured, perCall = 400, 400, 400
	for b := range numLastingFaults {
		var heap []int64
		r := &lastingFaultScenario{trial: newTrial("lasting-fault", 1), fault: b, duration: 12 * lastingFaultTime}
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
		r.run()
		require.Empty(t, r.finish().Wrong)
		require.Len(t, heap, 2, b)
		t.Logf("%s: %d bytes for each call", b, (heap[1]-heap[0])/measured)
		require.Less(t, heap[1]-heap[0], int64(measured*perCall), b)
	}
}
