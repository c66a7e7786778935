package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestKeyspacesAreIsolated runs workloads on the same keys in two keyspaces, with all faults.
func TestKeyspacesAreIsolated(t *testing.T) {
	sum := 0
	for seed := range uint64(12) {
		wrong, committed := runKeyspaceScenario(seed, nil)
		require.Empty(t, wrong, "seed %d", seed)
		sum += committed
	}
	require.Greater(t, sum, 50)
}
