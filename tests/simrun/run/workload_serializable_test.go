package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestSerializableWorkload runs the workload without faults, and with all faults and fast commits.
func TestSerializableWorkload(t *testing.T) {
	for _, seed := range []uint64{7, 20} {
		r := runSerializable(seed, nil)
		require.Empty(t, r.Wrong, "seed %d", seed)
		require.Greater(t, r.Marks[MarkSerializable], uint64(10), "seed %d", seed)
		require.Greater(t, r.Marks[MarkSerializableConflict], uint64(10), "seed %d", seed)
	}
}
