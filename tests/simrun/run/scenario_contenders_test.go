package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestEveryContenderGetsItsTurn runs crowds and streams, which the seeds alternate.
func TestEveryContenderGetsItsTurn(t *testing.T) {
	for i := range uint64(4) {
		seed := i * contenderSeeds
		r := runContenderScenario(seed, nil)
		require.Empty(t, r.violations, "seed %d", seed)
		require.Greater(t, r.runs, 16, "seed %d: the transactions hardly contend", seed)
	}
}
