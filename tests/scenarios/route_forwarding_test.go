package scenarios_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// proxyOf returns the store that forwards a client's requests to the store id, or 0 if there is none.
func proxyOf(db *app.Client, id ports.StoreID) ports.StoreID {
	for _, s := range db.Health().Stores {
		if s.ID == id {
			return s.Via
		}
	}
	return 0
}

// The leader is reachable from other stores, but not from the client. Another store forwards the client's requests, and
// each read needs one request.
func TestUnreachableLeaderIsReachedThroughAProxy(t *testing.T) {
	t.Parallel()
	c := newZonedCluster(t)
	leader := c.leader(0)
	db, process := c.client("forwarding", app.WithForwarding())
	c.w.Disconnect(c.process, leader, sim.BothWays, time.Minute)
	c.w.Disconnect(process, leader, sim.BothWays, time.Minute)
	repaired := c.w.Now().Add(time.Minute)

	took := c.must(func(ctx context.Context) error { return update(ctx, db, "b=2") })
	require.Less(t, took, 3100*time.Millisecond)
	require.NotZero(t, proxyOf(db, leader))
	p := c.readFor(db, 20*time.Second, 20*time.Millisecond)
	require.Zero(t, p.failed)
	require.Equal(t, map[ports.StoreID]int{leader: p.reads}, p.requests)
	p = c.readFor(db, time.Second, taskTimeout, app.ReplicaRead(app.Mixed))
	require.Zero(t, p.requests[leader], "replicas that are reached directly come first")
	p = c.readFor(c.db, 20*time.Second, 5*time.Second)
	require.Equal(t, p.reads, p.failed, "without the option")

	c.w.Run(repaired.Add(1100*time.Millisecond), nil)
	require.Zero(t, proxyOf(db, leader))
}

// After any fault of the leader or the current proxy, reads with any timeout succeed again within seconds.
func TestForwardingRecoversFromLeaderAndProxyFaults(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(r *rapid.T) {
		c := newClusterWith(t, sim.Config{Stores: 7, Chooser: sim.NewSeeded(rapid.Uint64().Draw(r, "seed"), 0)})
		c.put("b=2")
		leader := c.leader(0)
		db, process := c.client("forwarding", app.WithForwarding())
		limit := 20 * time.Millisecond << rapid.IntRange(0, 10).Draw(r, "timeout")
		servedAfter := func(d time.Duration) {
			c.readFor(db, d, limit)
			p := c.readFor(db, 2*time.Second, limit)
			require.Zero(r, p.failed)
			require.Less(r, p.longest, 20*time.Millisecond)
		}
		c.readFor(db, time.Duration(rapid.IntRange(0, 3).Draw(r, "warm"))*time.Second, limit)
		way := rapid.SampledFrom([]sim.Way{sim.BothWays, sim.ToStore, sim.ToClient}).Draw(r, "way")
		c.w.Disconnect(process, leader, way, time.Hour)
		servedAfter(5 * time.Second)
		proxy := proxyOf(db, leader)
		switch rapid.IntRange(0, 6).Draw(r, "fault") {
		case 0:
			c.w.Crash(proxy)
		case 1:
			c.w.Hang(proxy)
		case 2:
			c.w.Sever(proxy, leader)
		case 3:
			c.w.Disconnect(process, proxy, way, time.Hour)
		case 4:
			require.True(r, c.w.Transfer(c.w.Regions()[0].ID, leader%3+1))
		case 5:
			c.w.Crash(leader)
		case 6:
			c.w.Hang(leader)
		}
		servedAfter(4 * time.Second)
	})
}

// Follower reads also start the search for a proxy, even if their deadlines are very short.
func TestFollowerReadsAreForwarded(t *testing.T) {
	t.Parallel()
	c, followers := newZonedCluster(t), app.ReplicaRead(app.Follower)
	db, process := c.client("forwarding", app.WithForwarding())
	c.readFor(db, time.Second, taskTimeout, followers)
	for _, id := range []ports.StoreID{2, 3} {
		c.w.Disconnect(process, id, sim.BothWays, time.Hour)
	}
	c.readFor(db, 3*time.Second, 20*time.Millisecond, followers)
	require.Zero(t, c.readFor(db, time.Minute, 20*time.Millisecond, followers).failed)
}

// Forwarding to a store that is down would give an atomic write an unknown outcome, so the client must not forward to
// it.
func TestNothingIsForwardedToADeadStore(t *testing.T) {
	t.Parallel()
	var trace strings.Builder
	c := newClusterWith(t, sim.Config{RawKeys: true, Trace: &trace})
	db, _ := c.client("forwarding", app.WithForwarding())
	raw := db.Raw(app.Atomic())
	c.must(func(ctx context.Context) error { return raw.Put(ctx, []byte("k"), []byte("1")) })
	c.w.Crash(c.leader(0))
	c.must(func(ctx context.Context) error { return raw.Put(ctx, []byte("k"), []byte("2")) })
	require.NotContains(t, trace.String(), " via s")
}

func TestForwardingNeedsAForwarder(t *testing.T) {
	t.Parallel()
	p := newCluster(t).process
	plain := struct{ ports.Network }{p}
	_, err := app.New(app.Ports{Network: plain, Oracle: p, Placement: p, Timers: p}, app.WithForwarding())
	require.ErrorIs(t, err, app.ErrMisuse)
}
