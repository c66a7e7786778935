package parity

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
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

// A cluster that serves all reads without a threshold serves them with one, whatever is wrong with single stores.
func TestBusyThresholdBesideFaults(t *testing.T) {
	const ms, long = time.Millisecond, 5 * time.Second
	for name, x := range map[string]struct {
		queues [3]time.Duration
		policy app.ReplicaPolicy
		fault  func(*cluster, *sim.Client)
	}{
		"isolated leader": {[3]time.Duration{100 * ms, 200 * ms, long}, app.Leader, func(c *cluster, _ *sim.Client) {
			c.w.Isolate(1)
		}},
		"leader behind a proxy": {[3]time.Duration{0, long, long}, app.Leader, func(c *cluster, p *sim.Client) {
			c.w.Disconnect(p, 1, sim.BothWays, time.Hour)
		}},
		"stuck leader":   {[3]time.Duration{0, 200 * ms, long}, app.Leader, func(c *cluster, _ *sim.Client) { c.stick(1) }},
		"busy followers": {[3]time.Duration{0, long, long}, app.Follower, func(*cluster, *sim.Client) {}},
	} {
		c := zoned(t)
		db, process := c.client("reader", app.WithForwarding())
		opts := []app.SnapshotOption{app.BusyThreshold(10 * ms), app.ReplicaRead(x.policy)}
		c.readFor(db, time.Second, patience, opts...)
		for i, wait := range x.queues {
			c.w.QueueReads(ports.StoreID(i+1), wait)
		}
		x.fault(c, process)
		c.readFor(db, time.Minute, 250*ms, opts...)
		p := c.readFor(db, 2*time.Minute, 250*ms, opts...)
		require.Less(t, p.failed, p.reads/50, name) // a silent replica is tried now and then
	}
}

// Reads remember that the leader is busy, and return to it when it is not.
func TestBusyThresholdRemembersEstimates(t *testing.T) {
	c := zoned(t)
	leader, threshold := c.leader(0), app.BusyThreshold(50*time.Millisecond)
	c.w.QueueReads(leader, time.Second)
	asked := c.readAll(c.db, c.now(), threshold)
	require.Len(t, asked, 5)
	require.NotContains(t, asked[1:], leader)
	require.GreaterOrEqual(t, c.readFor(c.db, 1, patience).longest, time.Second, "without the option")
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
