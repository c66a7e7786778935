package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWorkloadsWithLocksBeginWithExpiredLocks(t *testing.T) {
	var removed uint64
	for _, seed := range []uint64{36, 72} {
		r := Seed(seed, nil)
		require.Empty(t, r.Wrong, "seed %d", seed)
		removed += r.Marks[MarkExpiredLockRemoved]
	}
	require.NotZero(t, removed)
}
