package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestDeadlocksEnd takes shared and exclusive locks in any order, on stores of both versions.
func TestDeadlocksEnd(t *testing.T) {
	retries := map[bool]int{}
	for seed := range uint64(60) {
		r := runDeadlockScenario(seed, nil)
		require.Empty(t, r.violations, "seed %d", seed)
		retries[onTiKV85(seed)] += r.retries
	}
	require.Greater(t, retries[false], 10)
	require.Greater(t, retries[true], 10)
}
