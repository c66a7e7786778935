package region

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/store"
	"github.com/tikvx/tikvx/ports"
)

// twoStores returns groups without regions.
func twoStores() *Groups {
	stores := store.Set{{ID: 1, Up: true}, {ID: 2, Up: true}}
	return New(kernel.New(choose.Boring{}, 0), &mvcc.Engine{}, stores, nil, Config{})
}

// What all checks refuse is not admitted as ordinary.
func TestAdmitSkipsNoReason(t *testing.T) {
	for name, change := range map[string]func(g *Groups, r *Region, hdr *ports.Header){
		"":              func(*Groups, *Region, *ports.Header) {},
		"another store": func(_ *Groups, _ *Region, hdr *ports.Header) { hdr.Peer.Store = 2 },
		"another peer":  func(_ *Groups, _ *Region, hdr *ports.Header) { hdr.Peer.ID = 99 },
		"old epoch":     func(_ *Groups, r *Region, _ *ports.Header) { r.Epoch.Version++ },
		"no region":     func(g *Groups, _ *Region, _ *ports.Header) { g.Remove(0) },
		"no peer":       func(_ *Groups, r *Region, hdr *ports.Header) { r.Peers, r.Leader, hdr.Peer.ID = nil, 0, 0 },
		"follower":      func(_ *Groups, r *Region, _ *ports.Header) { r.Leader = r.Peers[1].ID },
		"absent":        func(_ *Groups, r *Region, _ *ports.Header) { r.Late = []Late{{Peer: r.Leader, Stage: lateAbsent}} },
		"recovering":    func(_ *Groups, r *Region, _ *ports.Header) { r.Recovering = true },
		"merging":       func(_ *Groups, r *Region, _ *ports.Header) { r.Merging = &merger{} },
		"flashback":     func(_ *Groups, r *Region, _ *ports.Header) { r.InFlashback = true },
		"not synced":    func(g *Groups, r *Region, _ *ports.Header) { r.Synced = g.Now() + 1 },
		"disk full":     func(g *Groups, _ *Region, _ *ports.Header) { g.Full, g.Stores[0].Disk = 1, store.DiskAlreadyFull },
	} {
		g := twoStores()
		g.Populate(nil)
		r := g.Ordered[0]
		hdr := ports.Header{Region: r.RegionVersion, Peer: r.Peers[0]}
		change(g, r, &hdr)
		req := &ports.PrewriteRequest{Mutations: []ports.Mutation{{Key: []byte("k")}}, TryOnePC: true}
		var got, want ports.RegionFault
		require.Equal(t, name == "", g.examine(g.ByID[r.ID], g.Stores[0], &hdr, req, &want), name)
		require.Equal(t, name == "", g.Admit(g.Stores[0], &hdr, req, &got), name)
		require.Equal(t, want, got, name)
	}
}

// A stale read is examined at the leader, too: its timestamp may not be safe yet.
func TestAdmitExaminesStaleReads(t *testing.T) {
	g := twoStores()
	g.Populate(nil)
	r := g.Ordered[0]
	hdr := ports.Header{Region: r.RegionVersion, Peer: r.Peers[0]}
	require.True(t, g.ordinary(r, g.Stores[0], &hdr))
	hdr.StaleRead = true
	require.False(t, g.ordinary(r, g.Stores[0], &hdr))
}

// Find agrees with ByID while regions with the same remainder come and go.
func TestFindAgreesWithByID(t *testing.T) {
	ids := []ports.RegionID{5, 5 + remainders, 6, 5 + 2*remainders}
	g := twoStores()
	agree := func() {
		for _, id := range ids {
			require.Same(t, g.ByID[id], g.Find(id), "region %d", id)
		}
	}
	for _, id := range ids {
		g.Adopt([]ports.Region{{RegionVersion: ports.RegionVersion{ID: id}}})
		agree()
	}
	for _, i := range []int{0, 2, 1, 0} {
		g.Remove(i)
		agree()
	}
}
