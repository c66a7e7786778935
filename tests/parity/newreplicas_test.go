package parity

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// Reads that go on without a failure find a new replica, and a store with new labels, in about a minute.
func TestReadsFindNewReplicas(t *testing.T) {
	join := func(c *cluster) ports.StoreID {
		require.True(t, c.w.ChangePeers(c.w.Regions()[0].ID, sim.PeerChange{Store: 4, Kind: sim.ChangeToLearner}))
		return 4
	}
	relabel := func(c *cluster) ports.StoreID {
		id := c.leader(0)%3 + 1
		c.w.SetStoreRecord(id, sim.StoreRecord{Labels: []ports.Label{{Key: "zone", Value: "z4"}}})
		return id
	}
	besideTiFlash := func(c *cluster) ports.StoreID {
		labels := []ports.Label{{Key: "zone", Value: "z4"}, {Key: "engine", Value: "tiflash"}}
		c.w.SetStoreRecord(c.leader(0)%3+1, sim.StoreRecord{Labels: labels})
		c.readFor(c.db, 2*time.Minute, patience, app.ReplicaRead(app.Closest))
		return join(c)
	}
	for i, x := range []struct {
		policy app.ReplicaPolicy
		change func(*cluster) ports.StoreID
	}{{app.Closest, join}, {app.Learner, join}, {app.Closest, relabel}, {app.Closest, besideTiFlash}} {
		c, policy := zoned(t), app.ReplicaRead(x.policy)
		c.db, _ = c.client("reader", app.WithZone("z4"))
		c.readFor(c.db, 70*time.Second, patience, policy)
		want := x.change(c)
		require.False(t, c.db.CachedRegions(1)[0].Doubted)
		c.readFor(c.db, time.Minute, patience, policy)
		p := c.readFor(c.db, time.Second, patience, policy)
		require.Equal(t, map[ports.StoreID]int{want: p.reads}, p.asked, "case %d", i)
	}
}
