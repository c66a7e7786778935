package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLongLivedClientsNoticeChanges(t *testing.T) {
	for i := range uint64(24) {
		require.Empty(t, runLongLivedScenario(i*longLivedSeeds, nil), "seed %d", i*longLivedSeeds)
	}
}
