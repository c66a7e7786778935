package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// Buffered statuses enter the cache once each and in order, however many chunks they fill between two reads.
func TestBufferedStatusesAreCachedInOrder(t *testing.T) {
	var c StatusCache
	var want []ports.Timestamp
	for _, n := range []int{1, pendingChunkSize - 1, pendingChunkSize, 3*pendingChunkSize + 1} {
		for range n {
			start := ports.Timestamp(len(want) + 1)
			c.Hear(ports.TxnStatus{StartTS: start, CommitTS: start + 1}, 1)
			want = append(want, start)
		}
		require.EqualValues(t, 2, c.Of(1).CommitTS)
		require.Equal(t, want, c.Order)
		require.Empty(t, c.pendingChunks)
	}
}
