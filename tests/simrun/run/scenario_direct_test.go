package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOwnRequestsHaveTrueOutcomesUnderAllFaults(t *testing.T) {
	var applied, refused, unknown int
	for seed := range uint64(24) {
		wrong, done := runDirectScenario(seed, nil)
		require.Empty(t, wrong, "seed %d", seed)
		applied, refused, unknown = applied+done.Committed, refused+done.Aborted, unknown+done.Unknown
	}
	require.Greater(t, min(applied, refused, unknown), 20)
}
