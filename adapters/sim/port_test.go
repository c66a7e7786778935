package sim_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

func TestNetwork(t *testing.T) {
	porttest.Network(t, func(t *testing.T) *porttest.NetworkRig {
		w, c := oneClient(t, sim.Config{RawKeys: true})
		w.OnViolation(func(sim.Violation) {}) // one contract check fills every field with arbitrary values
		r := w.Regions()[0]
		leader, _ := r.Peer(r.Leader)
		last := &lastRequest{}
		w.Watch(last)
		return &porttest.NetworkRig{
			Clock: c, Step: w.Step, Network: c,
			Endpoint: endpoint(w, leader.Store), Nowhere: ports.Endpoint{Store: 9, Address: "nowhere:1"},
			Header: ports.Header{Region: r.RegionVersion, Peer: leader},
			Hang:   func() { w.Hang(leader.Store) }, Continue: func() { w.Resume(leader.Store) },
			Received: func() string { return last.text }, Close: c.Close,
		}
	})
}

// lastRequest is a monitor that keeps the text of the last request that was sent.
type lastRequest struct{ text string }

func (l *lastRequest) Submitted(a *sim.Attempt) {
	l.text = fmt.Sprintf("%+v %T %+v", *a.Header, a.Request, a.Request)
}

func (*lastRequest) Executed(*ports.Header, ports.Request, ports.Reply)  {}
func (*lastRequest) Answered(*sim.Attempt, ports.Reply)                  {}
func (*lastRequest) Unanswered(*sim.Attempt, ports.CauseKind)            {}
func (*lastRequest) Asked(*sim.Client, *ports.Query)                     {}
func (*lastRequest) Probing(*sim.Client, ports.Endpoint)                 {}
func (*lastRequest) Probed(*sim.Client, ports.Endpoint, ports.CauseKind) {}

func TestOracle(t *testing.T) {
	porttest.Oracle(t, func(t *testing.T) *porttest.OracleRig {
		w, c := oneClient(t, sim.Config{})
		return &porttest.OracleRig{
			Clock: c, Step: w.Step, Oracle: c,
			Silence: func() { w.SilencePD(ports.Forever) }, Continue: w.ResumePD, Close: c.Close,
		}
	})
}

func TestPlacement(t *testing.T) {
	porttest.Placement(t, func(t *testing.T) *porttest.PlacementRig {
		w, buckets := worldWithBuckets(t)
		t.Cleanup(w.Close)
		c := w.Client("client")
		return &porttest.PlacementRig{
			Clock: c, Step: w.Step, Placement: c, Stores: w.Stores(),
			Regions: w.Regions(), Buckets: buckets,
			Silence: func() { w.SilencePD(ports.Forever) }, Continue: w.ResumePD, Close: c.Close,
		}
	})
}

func TestSafePoints(t *testing.T) {
	porttest.SafePoints(t, func(t *testing.T) *porttest.SafePointRig {
		w, c := oneClient(t, sim.Config{})
		return &porttest.SafePointRig{
			Clock: c, Step: w.Step, Source: c,
			Advance: func(to ports.Timestamp) {
				c.Administer(&ports.AdminRequest{
					Kind: ports.AdminAdvanceTxnSafePoint, Keyspace: ports.NullKeyspace, TS: to,
				}, ports.Never, ports.Tok{}, make(porttest.Mailbox, 1))
				w.Run(w.Now().Add(time.Second), nil)
			},
			Silence: func() { w.SilencePD(ports.Forever) }, Continue: w.ResumePD, Close: c.Close,
		}
	})
}

func TestTimers(t *testing.T) {
	porttest.Timers(t, func(t *testing.T) porttest.Host {
		w, c := oneClient(t, sim.Config{})
		return porttest.Host{Clock: c, Step: w.Step}
	})
}

func TestWallNetwork(t *testing.T) {
	porttest.Network(t, func(t *testing.T) *porttest.NetworkRig {
		t.Parallel() // the contract checks mostly wait
		w, err := sim.New(sim.Config{RawKeys: true})
		require.NoError(t, err)
		r := w.Regions()[0]
		leader, _ := r.Peer(r.Leader)
		to := endpoint(w, leader.Store)
		wall := sim.NewWall(w)
		t.Cleanup(wall.Close)
		c := wall.Client("client")
		return &porttest.NetworkRig{
			Clock: c, Network: c,
			Endpoint: to, Nowhere: ports.Endpoint{Store: 9, Address: "nowhere:1"},
			Header:   ports.Header{Region: r.RegionVersion, Peer: leader},
			Hang:     func() { wall.Do(func(w *sim.World) { w.Hang(leader.Store) }) },
			Continue: func() { wall.Do(func(w *sim.World) { w.Resume(leader.Store) }) },
			Close:    c.Close,
		}
	})
}

func TestWallOracleAndTimers(t *testing.T) {
	open := func(t *testing.T) (*sim.Wall, *sim.WallClient) {
		w, err := sim.New(sim.Config{})
		require.NoError(t, err)
		wall := sim.NewWall(w)
		t.Cleanup(wall.Close)
		return wall, wall.Client("client")
	}
	porttest.Oracle(t, func(t *testing.T) *porttest.OracleRig {
		wall, c := open(t)
		return &porttest.OracleRig{
			Clock: c, Oracle: c, Close: c.Close,
			Silence:  func() { wall.Do(func(w *sim.World) { w.SilencePD(ports.Forever) }) },
			Continue: func() { wall.Do(func(w *sim.World) { w.ResumePD() }) },
		}
	})
	porttest.Timers(t, func(t *testing.T) porttest.Host {
		_, c := open(t)
		return porttest.Host{Clock: c}
	})
}

func TestWallPlacement(t *testing.T) {
	porttest.Placement(t, func(t *testing.T) *porttest.PlacementRig {
		w, buckets := worldWithBuckets(t)
		regions, stores := w.Regions(), w.Stores()
		wall := sim.NewWall(w)
		t.Cleanup(wall.Close)
		c := wall.Client("client")
		return &porttest.PlacementRig{
			Clock: c, Placement: c, Regions: regions, Buckets: buckets, Stores: stores,
			Close:    c.Close,
			Silence:  func() { wall.Do(func(w *sim.World) { w.SilencePD(ports.Forever) }) },
			Continue: func() { wall.Do(func(w *sim.World) { w.ResumePD() }) },
		}
	})
}

// worldWithBuckets returns a world with three regions, and their buckets. The first two regions have several buckets.
func worldWithBuckets(t *testing.T) (*sim.World, []*ports.Buckets) {
	w, err := sim.New(sim.Config{Splits: [][]byte{[]byte("f"), []byte("m")}, RawKeys: true, BucketKeys: 1})
	require.NoError(t, err)
	for _, key := range "abcghi" {
		w.Engine().Raw(1).Put(&ports.RawPutRequest{Key: []byte(string(key))}, &ports.RawWriteReply{})
	}
	var buckets []*ports.Buckets
	for _, r := range w.Regions() {
		require.True(t, w.RefreshBuckets(r.ID))
		buckets = append(buckets, w.Buckets(r.ID))
	}
	w.Run(w.Now().Add(time.Second), nil)
	return w, buckets
}

// oneClient returns a world with one client.
func oneClient(t *testing.T, config sim.Config) (*sim.World, *sim.Client) {
	w, err := sim.New(config)
	require.NoError(t, err)
	t.Cleanup(w.Close)
	return w, w.Client("client")
}

func endpoint(w *sim.World, id ports.StoreID) ports.Endpoint {
	return ports.Endpoint{Store: id, Address: w.Stores()[id-1].Address}
}

// spaces are two test keyspaces. The first has keyspace-level GC.
var spaces = []ports.Keyspace{{ID: 7, Name: "own", OwnGC: true}, {ID: 3, Name: "shared"}}

func regionIDs(w *sim.World) []ports.RegionID {
	list := w.Regions()
	return []ports.RegionID{list[0].ID, list[1].ID}
}

func TestAdmin(t *testing.T) {
	porttest.Admin(t, func(t *testing.T) *porttest.AdminRig {
		w, c := oneClient(t, sim.Config{Keyspaces: spaces})
		w.SetResourceGroup(quota)
		return &porttest.AdminRig{
			Group: quota,
			Clock: c, Step: w.Step, Admin: c, Own: spaces[0], Shared: spaces[1], Regions: regionIDs(w),
			Silence: func() { w.SilencePD(ports.Forever) }, Continue: w.ResumePD, Close: c.Close,
		}
	})
}

var quota = ports.ResourceGroup{Name: "quota", FillRate: 1000, BurstLimit: 1000}

func TestWallAdmin(t *testing.T) {
	porttest.Admin(t, func(t *testing.T) *porttest.AdminRig {
		w, err := sim.New(sim.Config{Keyspaces: spaces})
		require.NoError(t, err)
		regions := regionIDs(w)
		w.SetResourceGroup(quota)
		wall := sim.NewWall(w)
		t.Cleanup(wall.Close)
		c := wall.Client("client")
		return &porttest.AdminRig{
			Group: quota,
			Clock: c, Admin: c, Own: spaces[0], Shared: spaces[1], Regions: regions, Close: c.Close,
			Silence:  func() { wall.Do(func(w *sim.World) { w.SilencePD(ports.Forever) }) },
			Continue: func() { wall.Do(func(w *sim.World) { w.ResumePD() }) },
		}
	})
}
