package scenarios_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// cachedLeader returns the store that a client believes to lead a region, or 0 if the region is not cached.
func cachedLeader(db *app.Client, id ports.RegionID) ports.StoreID {
	for _, r := range db.CachedRegions(100) {
		if r.ID == id {
			return r.Leader
		}
	}
	return 0
}

// TiKV's EpochNotMatch also lists a neighbour, whose leader may be on another store. The reporting store replaces the
// neighbour's cached leader only if the neighbour has changed.
func TestEpochNotMatchReplacesOnlyAChangedNeighbour(t *testing.T) {
	t.Parallel()
	for changed, want := range map[bool]ports.StoreID{false: 1, true: 2} {
		c := newCluster(t, "m")
		c.w.Transfer(c.w.Regions()[0].ID, 1)
		c.w.Transfer(c.w.Regions()[1].ID, 2)
		c.idle(5 * time.Second)
		c.put("l=1", "z=1")
		if changed {
			require.True(t, c.w.Split(regionKey("c")))
		}
		require.True(t, c.w.Split(regionKey("t")))
		c.idle(time.Second)
		regions := c.w.Regions()
		neighbour, listed := regions[len(regions)-3], 0
		c.w.Intercept(ports.VerbGet, func(x *sim.Exchange) {
			x.OnReply(func(r ports.Reply) {
				if f := r.Region(); f != nil && f.Kind == ports.FaultEpochNotMatch {
					f.Regions = append(f.Regions, neighbour)
					listed++
				}
			})
		})
		c.w.SilencePD(ports.Forever)
		require.Equal(t, "z=1", c.getAt(ports.MaxTimestamp, "z"))
		require.Equal(t, 1, listed)
		require.Equal(t, want, cachedLeader(c.db, neighbour.ID))
	}
}

// For a second PD lists only the region's learner in TiFlash. No read goes there, and each one finds the voters later.
func TestRegionWithOnlyTiFlashPeersIsLoadedAgain(t *testing.T) {
	t.Parallel()
	const tiflash = 4
	for _, policy := range []app.ReplicaPolicy{app.Leader, app.Follower, app.Mixed, app.Learner, app.PreferLeader} {
		c := newClusterWith(t, sim.Config{Stores: tiflash})
		c.put("a=1", "b=2", "c=3")
		c.w.SetStoreRecord(tiflash, sim.StoreRecord{Labels: []ports.Label{{Key: "engine", Value: "tiflash"}}})
		require.True(t, c.w.ChangePeers(c.w.Regions()[0].ID, sim.PeerChange{Store: tiflash, Kind: sim.ChangeToLearner}))
		c.idle(3 * time.Second)
		until := c.w.Now().Add(time.Second)
		c.w.InterceptPD(func(x *sim.PDExchange) {
			x.OnReply(func(r *sim.PDReply) {
				if len(r.Regions) > 0 && c.w.Now() < until {
					region := &r.Regions[0]
					region.Peers = region.Peers[len(region.Peers)-1:]
					region.Leader = 0
				}
			})
		})
		db, _ := c.client("reader")
		require.NotContains(t, c.readAll(db, c.now(), app.ReplicaRead(policy)), ports.StoreID(tiflash), policy)
		require.GreaterOrEqual(t, c.w.Now(), until, policy)
	}
}

// A replica read that has met a lock goes on at the leader, which then gets a plain read.
func TestLeaderGetsNoReplicaReadAfterALock(t *testing.T) {
	t.Parallel()
	for name, option := range map[string]app.SnapshotOption{
		"follower": app.ReplicaRead(app.Follower), "mixed": app.ReplicaRead(app.Mixed), "stale": app.StaleRead(),
		"learner": app.ReplicaRead(app.Learner), "prefer leader": app.ReplicaRead(app.PreferLeader),
	} {
		c := newZonedCluster(t)
		c.plantLocks(leftover{primary: "p", keys: []string{"b"}, value: "new", ttl: time.Second, commit: true})
		var last *sim.Exchange
		c.w.Intercept(ports.VerbGet, func(x *sim.Exchange) { last = x })
		snapshot := c.db.SnapshotAt(c.now(), option)
		c.do(func(ctx context.Context) { require.Equal(t, "new", valueText(ctx, snapshot, "b"), name) })
		require.Equal(t, c.leader(0), last.To.Store, name)
		require.False(t, last.Header.ReplicaRead || last.Header.StaleRead, name)
	}
}

// Region errors carry the bounds of regions and buckets. Neither the call's error, nor the debug log, nor the flight
// record shows them, in any encoding: they are the same for other keys.
func TestRegionErrorsShowNoKeys(t *testing.T) {
	t.Parallel()
	report := func(kind ports.FaultKind, secret string) string {
		c := newCluster(t, secret+"-start", secret+"-until")
		var log strings.Builder
		timeless := func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		}
		logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: timeless}))
		db, _ := c.client("reader", app.WithLogger(logger), app.WithDefaultTimeout(time.Second),
			app.WithFlightRecorder(100, nil))
		behind := c.w.Regions()[1]
		behind.Epoch.Version--
		c.w.Intercept(ports.VerbGet, func(x *sim.Exchange) {
			x.AnswerRegionError(ports.RegionFault{
				Kind: kind, Regions: []ports.Region{behind}, BucketKeys: [][]byte{behind.Range.Start, behind.Range.End},
				Text: fmt.Sprintf("key %X is not in region key range [%X, %X) for region 1",
					secret, behind.Range.Start, behind.Range.End),
			})
		})
		var err error
		c.do(func(context.Context) { _, err = db.Get(context.Background(), b(secret+"-t")) })
		require.Error(t, err)
		require.NotEmpty(t, log.String())
		require.NoError(t, errorOf(io.Copy(&log, db.FlightRecord())))
		return fmt.Sprintf("%+v\n%s", err, &log)
	}
	for _, kind := range []ports.FaultKind{
		ports.FaultEpochNotMatch, ports.FaultKeyNotInRegion, ports.FaultBucketVersionNotMatch,
	} {
		require.Equal(t, report(kind, "alice"), report(kind, "carol"), kind)
	}
}
