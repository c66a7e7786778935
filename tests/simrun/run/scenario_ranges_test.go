package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestRangesScenario runs each combination of a kind of keys and a keyspace.
func TestRangesScenario(t *testing.T) {
	variants := uint64(48)
	if testing.Short() {
		variants = 6
	}
	for variant := range variants {
		require.Empty(t, runRangesScenario(variant*rangesSeeds+3, nil), "seed %d", variant*rangesSeeds+3)
	}
}
