package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestGCDuringWorkloadsLosesNoData runs GC during the transactional workloads.
func TestGCDuringWorkloadsLosesNoData(t *testing.T) {
	met, locks := map[string]bool{}, uint64(0)
	first, last := sized[uint64](1, 2), sized[uint64](14, 3)
	for seed := first*workloadGCSeeds - 1; seed < last*workloadGCSeeds; seed += workloadGCSeeds {
		r := Seed(seed, nil)
		require.Empty(t, r.Wrong, "seed %d", seed)
		if r.Marks[MarkCollected] > 0 {
			met[r.Workload] = true
		}
		locks += r.Marks[MarkCollectedLock]
		t.Log(seed, r.Workload, r.Marks[MarkCollected], r.Tally)
	}
	if !testing.Short() { // a short run has too few cases
		require.Greater(t, len(met), 5)
		require.NotZero(t, locks)
	}
}
