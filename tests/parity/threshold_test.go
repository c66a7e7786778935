package parity

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// With any queues, a read waits no longer than its threshold or the shortest queue, and needs four requests at most.
func TestBusyThreshold(t *testing.T) {
	millis := rapid.Map(rapid.IntRange(0, 5000), func(n int) time.Duration { return time.Duration(n) * time.Millisecond })
	rapid.Check(t, func(r *rapid.T) {
		c := open(t)
		c.put("b=2")
		threshold, queues := time.Millisecond+millis.Draw(r, "threshold"), rapid.SliceOfN(millis, 3, 3).Draw(r, "queues")
		for i, wait := range queues {
			c.w.QueueReads(ports.StoreID(i+1), wait)
		}
		p := c.readFor(c.db, 10*time.Second, patience, app.BusyThreshold(threshold))
		require.Zero(r, p.failed)
		require.Less(r, p.longest, max(threshold, slices.Min(queues))+10*time.Millisecond)
		require.LessOrEqual(r, p.asked[1]+p.asked[2]+p.asked[3], 4*p.reads)
		if leader := c.leader(0); queues[leader-1] <= threshold {
			require.Equal(r, map[ports.StoreID]int{leader: p.reads}, p.asked)
		}
	})
}

// Reads remember that the leader is busy, and return to it when it is not.
func TestBusyThresholdRemembersEstimates(t *testing.T) {
	c := zoned(t)
	leader, threshold := c.leader(0), app.BusyThreshold(50*time.Millisecond)
	c.w.QueueReads(leader, time.Second)
	asked := c.readAll(c.db, c.now(), threshold)
	require.Len(t, asked, 5)
	require.NotContains(t, asked[1:], leader)
	require.GreaterOrEqual(t, c.readFor(c.db, 1, patience, nil).longest, time.Second, "without the option")
	c.w.QueueReads(leader, 0)
	require.Equal(t, []ports.StoreID{leader}, slices.Compact(c.readAll(c.db, c.now(), threshold)))
}

func TestNegativeBusyThreshold(t *testing.T) {
	c := open(t)
	var err error
	c.do(func(ctx context.Context) {
		err = c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			_, err := tx.Get(ctx, []byte("k"))
			return err
		}, app.BusyThreshold(-1))
	})
	require.ErrorIs(t, err, app.ErrMisuse)
	require.Empty(t, c.seen)
}
