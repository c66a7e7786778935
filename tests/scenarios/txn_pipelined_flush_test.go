package scenarios_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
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

// Another transaction holds the first key of a load, which becomes its primary, or the second key.
func TestBlockedLoadBlocksNoReader(t *testing.T) {
	t.Parallel()
	rows := make([][]byte, 200)
	for i := range rows {
		rows[i] = fmt.Appendf(nil, "row/%03d", i)
	}
	for _, pipelined := range []bool{false, true} {
		for _, held := range rows[:2] {
			runSeed(t, sim.Config{TiKV85: true}, 1, func(w *simtest.World, db *app.Client) {
				ctx := w.Context()
				var holder *app.Txn
				if pipelined {
					var err error
					holder, err = w.Client("holder").Begin(ctx, app.Pipelined())
					w.NoErr(err)
					w.NoErr(holder.Put(held, b("held")))
					w.NoErr(holder.Flush(ctx))
				} else {
					holder = beginLocking(w, w.Client("holder"), string(held))
				}
				w.Go("load", func(ctx context.Context) error {
					load := func(_ context.Context, tx *app.Txn) error { return putAll(tx, rows) }
					return db.Update(ctx, load, app.Pipelined(), app.BufferSize(1000))
				})
				time.Sleep(100 * time.Millisecond) // virtual time
				began := time.Now()
				w.NoErr(w.Client("reader").View(ctx, func(ctx context.Context, s *app.Snapshot) error {
					return errorOf(s.Exists(ctx, rows[7]))
				}))
				require.Less(w, time.Since(began), 500*time.Millisecond, "%s is held, pipelined: %v", held, pipelined)
				w.NoErr(holder.Rollback(ctx))
			})
		}
	}
}
