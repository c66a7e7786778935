package client_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// While a flush is in flight, its keys are read from memory, writes continue, and no other flush starts. After the
// flush, its keys are read from the stores.
func TestKeysOfAFlushInFlightAreReadFromMemory(t *testing.T) {
	t.Parallel()
	const entries, entrySize = 10, 100 // entries is the capacity of the buffer
	c := newCluster(t)
	var held *sim.Exchange
	var generations []uint64
	intercept(c.w, "client", ports.VerbFlush, func(x *sim.Exchange) {
		if generations = append(generations, x.Request.(*ports.FlushRequest).Generation); held == nil {
			held = x
			x.Hold()
		}
	})
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		written := 0
		write := func(n int) {
			for ; n > 0; n, written = n-1, written+1 {
				require.NoError(t, tx.Put(fmt.Appendf(nil, "k%02d", written), make([]byte, entrySize-3)))
			}
			c.w.Current().Sleep(100 * time.Millisecond)
		}
		requestsOfRead := func() int {
			c.seen = nil
			value, err := tx.Get(ctx, b("k00"))
			require.NoError(t, err)
			require.Len(t, value, entrySize-3)
			return c.seen.count(ports.VerbBufferBatchGet)
		}
		write(entries/2 - 1)
		require.Empty(t, generations, "less than half of the buffer is full")
		write(entries / 2)
		require.Equal(t, []uint64{1}, generations)
		require.Zero(t, requestsOfRead())
		require.Equal(t, []int{written, written * entrySize}, []int{tx.Len(), tx.Size()})

		held.Release()
		require.NoError(t, tx.Flush(ctx))
		require.Equal(t, 1, requestsOfRead())
		write(1)
		require.NoError(t, tx.Flush(ctx))
		require.Equal(t, []uint64{1, 2, 3}, slices.Compact(generations))
	}, app.Pipelined(), app.BufferSize(entries*entrySize))
}
