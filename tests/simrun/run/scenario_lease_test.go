package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestLeasesFenceWrites runs candidates for a lease in both commit modes. Each run must repeat.
func TestLeasesFenceWrites(t *testing.T) {
	var marks Marks
	for seed := range sized[uint64](12, 2) {
		r := runLeaseScenario(seed, nil)
		require.Empty(t, r.Wrong, "seed %d", seed)
		require.Equal(t, r.Hash, runLeaseScenario(seed, nil).Hash, "seed %d", seed)
		marks.Add(&r.Marks)
	}
	require.NotZero(t, marks[MarkFenced])
	require.NotZero(t, marks[MarkLeaseTakenOver])
}

// TestLeasesMakeProgressDespiteSlowness runs elections beside a party that stays slow. Each run must repeat.
func TestLeasesMakeProgressDespiteSlowness(t *testing.T) {
	for seed := range sized[uint64](12, 2) {
		r := runSlownessScenario(seed, nil)
		require.Empty(t, r.Wrong, "seed %d", seed)
		require.Equal(t, r.Hash, runSlownessScenario(seed, nil).Hash, "seed %d", seed)
	}
}

// In these seeds a healthy holder's round trips are longer than the deadline of its heartbeats. The heartbeats'
// timeouts must not send the next renewal to a follower first.
func TestSlowHolderKeepsItsLeaseDespiteHeartbeatTimeouts(t *testing.T) {
	for _, seed := range []uint64{238, 264} {
		require.Empty(t, runSlownessScenario(seed, nil).Wrong, "seed %d", seed)
	}
}
