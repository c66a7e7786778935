package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestClientsFindRecreatedRegions(t *testing.T) {
	t.Parallel()
	for i := range uint64(32) {
		require.Empty(t, runRecoveryScenario(i*recoverySeeds, nil), "seed %d", i*recoverySeeds)
	}
}
