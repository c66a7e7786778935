package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLocksAreResolvedDuringSplits(t *testing.T) {
	splits := 0
	for seed := range uint64(20) {
		r := runSplitScenario(seed, nil)
		require.Empty(t, r.failures, "seed %d", seed)
		splits += r.splits
	}
	require.Greater(t, splits, 100)
}
