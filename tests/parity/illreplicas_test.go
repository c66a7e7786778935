package parity

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// pace is what reads of one key, 100 ms after one another, have cost.
type pace struct {
	reads, failed int
	asked         map[ports.StoreID]int
	longest, sum  time.Duration
}

// readFor reads a key again and again, each time with so much patience.
func (c *cluster) readFor(db *app.Client, d, patience time.Duration, opts ...app.SnapshotOption) pace {
	p := pace{asked: map[ports.StoreID]int{}}
	for began := c.w.Now(); c.w.Now().Sub(began) < d; p.reads++ {
		at := len(c.seen)
		took := c.do(func(context.Context) {
			ctx, cancel := embed.Context(c.w, patience)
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
			p.asked[a.Store]++
		}
		c.w.Run(c.w.Now().Add(100*time.Millisecond), nil)
	}
	return p
}

// stick lets a store take requests and answer none, as with a stuck disk. It answers probes.
func (c *cluster) stick(id ports.StoreID) {
	require.NoError(c.t, c.w.Script(fmt.Sprintf("lose-request store=%d times=1000000000", id)))
}

// The leader's store is stuck: the first read finds out, and those that prefer the leader ask others from then on,
// whether another peer leads by then or not.
func TestPreferLeaderLeavesAStuckLeader(t *testing.T) {
	for _, moved := range []bool{false, true} {
		c := zoned(t)
		old := c.leader(0)
		db, _ := c.client("reader")
		c.readFor(db, 3*time.Second, patience, app.ReplicaRead(app.PreferLeader))
		if moved {
			require.True(t, c.w.Transfer(c.w.Regions()[0].ID, old%3+1))
		}
		c.stick(old)
		c.readFor(db, time.Minute, 4*time.Second, app.ReplicaRead(app.PreferLeader))
		p := c.readFor(db, time.Minute, 4*time.Second, app.ReplicaRead(app.PreferLeader))
		assert.Less(t, p.sum/time.Duration(p.reads), 500*time.Millisecond, "moved %v: mean time of a read", moved)
	}
}

// The leader's store gets too much to do, or is cut off from the others, and another peer leads from then on. Reads
// that prefer the leader find it.
func TestPreferLeaderFindsTheNewLeader(t *testing.T) {
	for name, ail := range map[string]func(*sim.World, ports.StoreID){
		"overloaded": (*sim.World).Overload, "isolated": (*sim.World).Isolate,
	} {
		c := zoned(t)
		old := c.leader(0)
		db, _ := c.client("reader")
		c.readFor(db, 3*time.Second, patience, app.ReplicaRead(app.PreferLeader))
		ail(c.w, old)
		c.readFor(db, 10*time.Minute, patience, app.ReplicaRead(app.PreferLeader))
		require.NotEqual(t, old, c.leader(0))
		p := c.readFor(db, time.Minute, patience, app.ReplicaRead(app.PreferLeader))
		assert.Less(t, p.asked[old], p.reads/10, "%s: of %d reads, by store %v", name, p.reads, p.asked)
	}
}

// A near store that answers that it is busy comes after others for a while.
func TestBusyReplicasComeLast(t *testing.T) {
	c := zoned(t)
	near := c.leader(0)%3 + 1
	db, _ := c.client("reader", app.WithZone(fmt.Sprint("z", near)))
	c.readFor(db, 3*time.Second, patience, app.ReplicaRead(app.Closest))
	c.w.Overload(near)
	p := c.readFor(db, time.Minute, patience, app.ReplicaRead(app.Closest))
	assert.Less(t, p.asked[near], p.reads/2, "of %d reads, by store %v", p.reads, p.asked)
}

// A replica that does not answer delays a read by little: the leader is well, and serves it.
func TestSilentReplicasDelayLittle(t *testing.T) {
	for name, ail := range map[string]func(c *cluster, near ports.StoreID){
		"isolated": func(c *cluster, near ports.StoreID) { c.w.Isolate(near) },
		"stuck":    (*cluster).stick,
	} {
		c := zoned(t)
		near := c.leader(0)%3 + 1
		db, _ := c.client("reader", app.WithZone(fmt.Sprint("z", near)))
		c.readFor(db, 3*time.Second, patience, app.ReplicaRead(app.Closest))
		ail(c, near)
		p := c.readFor(db, 2*time.Minute, patience, app.ReplicaRead(app.Closest))
		assert.Less(t, p.longest, 5*time.Second, "%s: the longest of %d reads", name, p.reads)
	}
}

// A store is stuck on which many regions have their nearest replica. What reads of some regions find out counts for the
// others.
func TestAStuckStoreIsLeftByAllRegions(t *testing.T) {
	const regions = 200
	var bounds, pairs []string
	for i := range regions {
		bounds = append(bounds, fmt.Sprintf("k%03d", i))
		pairs = append(pairs, fmt.Sprintf("k%03d=v", i))
	}
	c := openConfig(t, sim.Config{}, bounds...)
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
	c.stick(near)
	failed := 0
	for i := range 5 * regions {
		if read(fmt.Sprintf("k%03d", i%regions)) != nil {
			failed++
		}
	}
	assert.Less(t, failed, regions/2, "of %d reads", 5*regions)
}
