package run

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestBurdens: while something lasts that calls cannot overcome, each of them ends in time, and the client has no more
// in use in the end than at the beginning.
func TestBurdens(t *testing.T) {
	for seed := range uint64(2 * numBurdens) {
		r := carry(seed*burdenSeeds, nil)
		require.Empty(t, r.wrong, "seed %d", seed)
		require.NotZero(t, r.served+r.failed, r.burden)
		t.Logf("%s: %d calls served, %d failed, %d in use", r.burden, r.served, r.failed, r.live)
	}
}

// TestHeapUnderBurdens: once pools and caches are filled, the heap of client and cluster together grows by no more than
// the versions that the calls write.
func TestHeapUnderBurdens(t *testing.T) {
	const warm, measured, perCall = 400, 400, 400
	for b := range numBurdens {
		var heap []int64
		r := &carriage{burden: b, lasts: 12 * burdenTime}
		r.called = func() {
			if n := r.served + r.failed; n == warm || n == warm+measured {
				var m runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&m)
				heap = append(heap, int64(m.HeapAlloc))
			}
		}
		require.Empty(t, r.run(1, nil).wrong)
		require.Len(t, heap, 2, b)
		t.Logf("%s: %d bytes for each call", b, (heap[1]-heap[0])/measured)
		require.Less(t, heap[1]-heap[0], int64(measured*perCall), b)
	}
}
