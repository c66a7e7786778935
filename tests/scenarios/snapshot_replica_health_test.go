package scenarios_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// readStats summarizes the reads of [cluster.readFor].
type readStats struct {
	reads, failed int
	requests      map[ports.StoreID]int
	longest, sum  time.Duration
}

// readFor reads the key "b" repeatedly for d, with the given timeout for each read and 100 ms between reads.
func (c *cluster) readFor(db *app.Client, d, timeout time.Duration, opts ...app.SnapshotOption) readStats {
	p := readStats{requests: map[ports.StoreID]int{}}
	for began := c.w.Now(); c.w.Now().Sub(began) < d; p.reads++ {
		at := len(c.seen)
		took := c.do(func(context.Context) {
			ctx, cancel := embed.Context(c.w, timeout)
			defer cancel()
			err := db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
				_, err := s.Get(ctx, []byte("b"))
				return err
			}, opts...)
			if err != nil {
				p.failed++
			}
		})
		p.longest, p.sum = max(p.longest, took), p.sum+took
		for _, a := range c.seen[at:] {
			p.requests[a.Store]++
		}
		c.w.Run(c.w.Now().Add(100*time.Millisecond), nil)
	}
	return p
}

// The leader's store is stuck. After a read has detected that, PreferLeader reads go to other replicas, whether or not
// leadership has moved.
func TestPreferLeaderAvoidsAStuckLeader(t *testing.T) {
	t.Parallel()
	for _, moved := range []bool{false, true} {
		c := newZonedCluster(t)
		old := c.leader(0)
		db, _ := c.client("reader")
		c.readFor(db, 3*time.Second, taskTimeout, app.ReplicaRead(app.PreferLeader))
		if moved {
			require.True(t, c.w.Transfer(c.w.Regions()[0].ID, old%3+1))
		}
		dropAllRequests(c.w, old)
		c.readFor(db, time.Minute, 4*time.Second, app.ReplicaRead(app.PreferLeader))
		p := c.readFor(db, time.Minute, 4*time.Second, app.ReplicaRead(app.PreferLeader))
		assert.Less(t, p.sum/time.Duration(p.reads), 500*time.Millisecond, "moved %v: mean time of a read", moved)
	}
}

// The leader's store is overloaded or isolated, and another peer becomes the leader.
func TestPreferLeaderFindsTheNewLeader(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*sim.World, ports.StoreID){
		"overloaded": (*sim.World).Overload, "isolated": (*sim.World).Isolate,
	} {
		c := newZonedCluster(t)
		old := c.leader(0)
		db, _ := c.client("reader")
		c.readFor(db, 3*time.Second, taskTimeout, app.ReplicaRead(app.PreferLeader))
		fail(c.w, old)
		c.readFor(db, 10*time.Minute, taskTimeout, app.ReplicaRead(app.PreferLeader))
		require.NotEqual(t, old, c.leader(0))
		p := c.readFor(db, time.Minute, taskTimeout, app.ReplicaRead(app.PreferLeader))
		assert.Less(t, p.requests[old], p.reads/10, "%s: of %d reads, by store %v", name, p.reads, p.requests)
	}
}

// For a while after the closest store has replied that it is busy, reads prefer other stores.
func TestBusyReplicasComeLast(t *testing.T) {
	t.Parallel()
	c := newZonedCluster(t)
	near := c.leader(0)%3 + 1
	db, _ := c.client("reader", app.WithZone(fmt.Sprint("z", near)))
	c.readFor(db, 3*time.Second, taskTimeout, app.ReplicaRead(app.Closest))
	c.w.Overload(near)
	p := c.readFor(db, time.Minute, taskTimeout, app.ReplicaRead(app.Closest))
	assert.Less(t, p.requests[near], p.reads/2, "of %d reads, by store %v", p.reads, p.requests)
}

// A replica that does not reply delays a read only briefly, because the healthy leader serves it.
func TestUnresponsiveReplicaDelaysReadsOnlyBriefly(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(c *cluster, near ports.StoreID){
		"isolated": func(c *cluster, near ports.StoreID) { c.w.Isolate(near) },
		"stuck":    func(c *cluster, id ports.StoreID) { dropAllRequests(c.w, id) },
	} {
		c := newZonedCluster(t)
		near := c.leader(0)%3 + 1
		db, _ := c.client("reader", app.WithZone(fmt.Sprint("z", near)))
		c.readFor(db, 3*time.Second, taskTimeout, app.ReplicaRead(app.Closest))
		fail(c, near)
		p := c.readFor(db, 2*time.Minute, taskTimeout, app.ReplicaRead(app.Closest))
		assert.Less(t, p.longest, 5*time.Second, "%s: the longest of %d reads", name, p.reads)
	}
}

// The closest store of many regions is stuck. Failed reads in some regions make reads in the other regions avoid that
// store too.
func TestAStuckStoreIsAvoidedForAllRegions(t *testing.T) {
	t.Parallel()
	const regions = 200
	var bounds, pairs []string
	for i := range regions {
		bounds = append(bounds, fmt.Sprintf("k%03d", i))
		pairs = append(pairs, fmt.Sprintf("k%03d=v", i))
	}
	c := newClusterWith(t, sim.Config{}, bounds...)
	for id := ports.StoreID(1); id <= 3; id++ {
		c.w.SetStoreRecord(id, sim.StoreRecord{Labels: []ports.Label{{Key: "zone", Value: fmt.Sprint("z", id)}}})
	}
	c.put(pairs...)
	near := c.leader(1)%3 + 1
	db, _ := c.client("reader", app.WithZone(fmt.Sprint("z", near)))
	read := func(key string) (err error) {
		c.do(func(context.Context) {
			ctx, cancel := embed.Context(c.w, 1500*time.Millisecond)
			defer cancel()
			err = db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
				_, err := s.Get(ctx, []byte(key))
				return err
			}, app.ReplicaRead(app.Closest))
		})
		c.w.Run(c.w.Now().Add(100*time.Millisecond), nil)
		return err
	}
	for i := range regions {
		require.NoError(t, read(fmt.Sprintf("k%03d", i)))
	}
	dropAllRequests(c.w, near)
	failed := 0
	for i := range 5 * regions {
		if read(fmt.Sprintf("k%03d", i%regions)) != nil {
			failed++
		}
	}
	assert.Less(t, failed, regions/2, "of %d reads", 5*regions)
}

// For any read queue lengths, a read waits no longer than its threshold or the shortest queue, whichever is longer. It
// needs at most four requests.
func TestBusyThresholdBoundsTheQueueWait(t *testing.T) {
	t.Parallel()
	millis := rapid.Map(rapid.IntRange(0, 5000), func(n int) time.Duration { return time.Duration(n) * time.Millisecond })
	rapid.Check(t, func(r *rapid.T) {
		c := newCluster(t)
		c.put("b=2")
		threshold, queues := time.Millisecond+millis.Draw(r, "threshold"), rapid.SliceOfN(millis, 3, 3).Draw(r, "queues")
		for i, wait := range queues {
			c.w.QueueReads(ports.StoreID(i+1), wait)
		}
		p := c.readFor(c.db, 10*time.Second, taskTimeout, app.BusyThreshold(threshold))
		require.Zero(r, p.failed)
		require.Less(r, p.longest, max(threshold, slices.Min(queues))+10*time.Millisecond)
		require.LessOrEqual(r, p.requests[1]+p.requests[2]+p.requests[3], 4*p.reads)
		if leader := c.leader(0); queues[leader-1] <= threshold {
			require.Equal(r, map[ports.StoreID]int{leader: p.reads}, p.requests)
		}
	})
}

// Single stores have faults. Reads that succeed without BusyThreshold must also succeed with BusyThreshold.
func TestBusyThresholdDoesNotReduceAvailability(t *testing.T) {
	t.Parallel()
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
		"stuck leader": {[3]time.Duration{0, 200 * ms, long}, app.Leader, func(c *cluster, _ *sim.Client) {
			dropAllRequests(c.w, 1)
		}},
		"busy followers": {[3]time.Duration{0, long, long}, app.Follower, func(*cluster, *sim.Client) {}},
	} {
		c := newZonedCluster(t)
		db, process := c.client("reader", app.WithForwarding())
		opts := []app.SnapshotOption{app.BusyThreshold(10 * ms), app.ReplicaRead(x.policy)}
		c.readFor(db, time.Second, taskTimeout, opts...)
		for i, wait := range x.queues {
			c.w.QueueReads(ports.StoreID(i+1), wait)
		}
		x.fault(c, process)
		c.readFor(db, time.Minute, 250*ms, opts...)
		p := c.readFor(db, 2*time.Minute, 250*ms, opts...)
		require.Less(t, p.failed, p.reads/50, name) // an unresponsive replica is retried occasionally
	}
}

// The client caches the leader's estimated wait, and returns to the leader when the leader is no longer busy.
func TestBusyThresholdCachesWaitEstimates(t *testing.T) {
	t.Parallel()
	c := newZonedCluster(t)
	leader, threshold := c.leader(0), app.BusyThreshold(50*time.Millisecond)
	c.w.QueueReads(leader, time.Second)
	asked := c.readAll(c.db, c.now(), threshold)
	require.Len(t, asked, 5)
	require.NotContains(t, asked[1:], leader)
	require.GreaterOrEqual(t, c.readFor(c.db, 1, taskTimeout).longest, time.Second, "without the option")
	c.w.QueueReads(leader, 0)
	require.Equal(t, []ports.StoreID{leader}, slices.Compact(c.readAll(c.db, c.now(), threshold)))
}

func TestNegativeBusyThresholdIsMisuse(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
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
