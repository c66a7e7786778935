package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestOverloadedStoresReject uses seeds that inject no ServerIsBusy, so each one comes from a queue.
func TestOverloadedStoresReject(t *testing.T) {
	for _, seed := range []uint64{27, 63} {
		r := runOverloaded(seed, nil)
		require.Empty(t, r.Wrong, "seed %d", seed)
		require.NotZero(t, r.Marks[MarkBusy], "seed %d", seed)
		require.NotZero(t, r.Marks[MarkCommitted], "seed %d", seed)
	}
}
