package scenarios_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// newThreeZones returns a cluster with the stores 1 and 4 in zone z1, 2 and 5 in z2, and 3 and 6 in z3. Its region has
// the leader on store 1 and followers on the stores 2 and 3. Every replica can serve a stale read at the timestamp.
func newThreeZones(t *testing.T) (*cluster, ports.Timestamp) {
	c := newClusterWith(t, sim.Config{Stores: 6, SafeTSInterval: time.Second})
	for id := ports.StoreID(1); id <= 6; id++ {
		c.w.SetStoreRecord(id, sim.StoreRecord{Labels: []ports.Label{{Key: "zone", Value: zoneOf(id)}}})
	}
	c.put("a=1")
	ts := c.now()
	c.w.Run(c.w.Now().Add(35*time.Second), nil) // a timestamp counts as resolved after 30 s
	// The simulator computes safe_ts on demand, and only while there is a leader.
	require.Greater(t, c.w.SafeTS(2), ts)
	require.EqualValues(t, 1, c.leader(0))
	return c, ts
}

// readerIn opens the client "reader" in a zone, and lets it learn the region and the labels of all stores.
func (c *cluster) readerIn(zone string, opts ...app.ClientOption) *app.Client {
	db, _ := c.client("reader", append(opts, app.WithZone(zone))...)
	c.must(func(ctx context.Context) error { return errorOf(db.Get(ctx, b("a"))) })
	c.awaitCondition(time.Minute, func() bool { return len(db.Health().Stores) == 6 }, "the stores are not listed")
	return db
}

func zoneOf(id ports.StoreID) string { return fmt.Sprint("z", (id-1)%3+1) }

// injectZoneFault applies a fault, such as "leader down", to a cluster of [newThreeZones]. The follower is the one in
// zone z2. read is called while a store restarts, so that the client notices.
func (c *cluster) injectZoneFault(fault string, read func(context.Context) error) {
	role, what, _ := strings.Cut(fault, " ")
	store, region := map[string]ports.StoreID{"leader": 1, "follower": 2}[role], c.w.Regions()[0].ID
	reject := func(kind ports.FaultKind, onlyStale bool) {
		c.w.Intercept(ports.VerbGet, func(x *sim.Exchange) {
			if x.To.Store == store && (x.Header.StaleRead || !onlyStale) {
				x.AnswerRegionError(ports.RegionFault{Kind: kind})
			}
		})
	}
	switch what {
	case "down":
		c.w.Crash(store)
	case "restarted":
		c.w.Crash(store)
		c.must(read)
		c.w.Restart(store, "")
		c.w.Run(c.w.Now().Add(5*time.Second), nil)
	case "moved":
		require.True(c.t, c.w.MovePeer(region, store, store+3))
		c.awaitCondition(time.Minute, func() bool {
			_, stays := c.w.RegionInPlace(region).PeerOn(store)
			return !stays
		}, "the peer has not moved")
	case "evicted":
		require.True(c.t, c.w.Transfer(region, 3))
		c.w.Run(c.w.Now().Add(time.Second), nil)
	case "busy":
		reject(ports.FaultServerIsBusy, false)
	case "behind":
		reject(ports.FaultDataIsNotReady, true)
	default:
		c.t.Fatalf("unknown fault %q", fault)
	}
}

// The first stale read after a fault succeeds, in the nearest zone that can serve it. An expected result lists the
// possible zones, with "S" for a stale read, "R" for a replica read, and no letter for a read from the leader.
func TestStaleReadIsServedByTheNearestUsableZone(t *testing.T) {
	t.Parallel()
	for _, x := range []struct{ faults, fromLeaderZone, fromFollowerZone string }{
		{"follower down", "z1", "z1"},
		{"follower restarted", "z1", "z2S"},
		{"follower moved", "z1", "z1"},
		{"follower behind", "z1", "z1"},
		{"follower busy", "z1", "z1"},
		{"leader evicted", "z1S", "z2S"},
		{"leader moved", "z2", "z2S"},
		{"leader down", "z2S z3S", "z2S"},
		{"leader restarted", "z2S z3S", "z2S"},
		{"leader moved, leader down", "z2S z3S", "z2S"},
		{"leader busy", "z2S z3S", "z2S"},
		{"leader busy, follower busy", "z3S", "z3S"},
		{"leader busy, follower behind", "z2R z3R z3S", "z2R z3R"},
		{"leader busy, follower down", "z3S", "z3S"},
		{"leader down, follower behind", "z2R z3R z3S", "z2R z3R"},
		{"leader down, follower busy", "z3S", "z3S"},
		{"leader down, follower down", "z3S", "z3S"},
	} {
		for zone, want := range map[string]string{"z1": x.fromLeaderZone, "z2": x.fromFollowerZone} {
			t.Run(x.faults+" from "+zone, func(t *testing.T) {
				c, ts := newThreeZones(t)
				db := c.readerIn(zone)
				read := func(ctx context.Context) error {
					require.Equal(t, "1", valueText(ctx, db.SnapshotAt(ts, app.StaleRead()), "a"))
					return nil
				}
				var path []string
				intercept(c.w, "reader", ports.VerbGet, func(e *sim.Exchange) {
					path = append(path, zoneOf(e.To.Store)+readMode(&e.Header))
				})
				for fault := range strings.SplitSeq(x.faults, ", ") {
					c.injectZoneFault(fault, read)
				}
				path = nil
				c.must(read)
				require.Contains(t, strings.Fields(want), path[len(path)-1], "%v", path)
			})
		}
	}
}

func readMode(h *ports.Header) string {
	switch {
	case h.StaleRead:
		return "S"
	case h.ReplicaRead:
		return "R"
	}
	return ""
}

// zoneLog records the store, the region error and the zone of each request.
type zoneLog []string

func (*zoneLog) OnRequestStart(ctx context.Context, _ ports.RequestStart) context.Context { return ctx }

func (l *zoneLog) OnRequestEnd(_ context.Context, r ports.RequestEnd) {
	behind := r.Attempt.Fault == ports.FaultDataIsNotReady
	*l = append(*l, fmt.Sprintf("store=%d behind=%t otherZone=%t", r.Attempt.Store, behind, r.OtherZone))
}

func TestHooksTellAStaleReadThatLeftItsZone(t *testing.T) {
	t.Parallel()
	c, safe := newThreeZones(t)
	var requests zoneLog
	db := c.readerIn("z2", app.WithHooks(&requests))
	read := func(ts ports.Timestamp) zoneLog {
		requests = nil
		c.must(func(ctx context.Context) error { return errorOf(db.SnapshotAt(ts, app.StaleRead()).Get(ctx, b("a"))) })
		return requests
	}
	require.Equal(t, zoneLog{"store=2 behind=false otherZone=false"}, read(safe))
	c.injectZoneFault("follower behind", nil)
	require.Equal(t, zoneLog{"store=2 behind=true otherZone=false", "store=1 behind=false otherZone=true"}, read(safe))
}
