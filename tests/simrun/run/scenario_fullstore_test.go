package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCallsProgressBesideAFullStore(t *testing.T) {
	t.Parallel()
	for i := range uint64(16) {
		require.Empty(t, runFullStoreScenario(i*fullStoreSeeds, nil), "seed %d", i*fullStoreSeeds)
	}
}
