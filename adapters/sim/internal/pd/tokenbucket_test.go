package pd

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDecayHalvesInEachHalfLife(t *testing.T) {
	for halfLives := 0.0; halfLives < 50; halfLives += 0.037 {
		require.InEpsilon(t, math.Exp2(-halfLives), decay(halfLives), 1e-15, halfLives)
	}
	require.Equal(t, 0.125, decay(3))
	require.Zero(t, decay(1e9))
}
