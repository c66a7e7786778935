package route

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/ports"
)

// anyPeers draws an entry whose peers are on some of the stores 1 to 5, in any order. A peer's ID equals its store's.
func anyPeers(t *rapid.T) *sm.Region {
	r := &sm.Region{Expiry: ports.Never}
	for _, id := range rapid.SliceOfNDistinct(rapid.IntRange(1, 5), 1, 5, rapid.ID).Draw(t, "peers") {
		r.Peers = append(r.Peers, ports.Peer{ID: ports.PeerID(id), Store: ports.StoreID(id)})
	}
	r.Leading = rapid.IntRange(0, len(r.Peers)-1).Draw(t, "leader")
	return r
}

// When a call adopts another entry of its region, each peer keeps its state, and new peers start with the zero state.
func TestPeerStatesSurviveANewEntry(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := Call{region: anyPeers(t), state: callPausing}
		want := map[ports.PeerID]peerState{}
		for i, p := range c.region.Peers {
			want[p.ID] = peerState{attempts: rapid.Uint8Range(0, 3).Draw(t, "attempts"), failed: rapid.Bool().Draw(t, "failed")}
			*c.editState(i) = want[p.ID]
		}
		c.adopt(anyPeers(t))
		for i, p := range c.region.Peers {
			require.Equal(t, want[p.ID], c.stateOf(i), "peer %d", p.ID)
		}
	})
}

// Calls go straight to a cached leader regardless of earlier failures, until the leader's store fails again.
func TestLeaderIsAskedUntilItsStoreFails(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		stores, r := smtest.Up(1, 2, 3, 4, 5), anyPeers(t)
		env, failed := &sm.Env{Stores: stores}, false
		t.Repeat(map[string]func(*rapid.T){
			"store fails": func(t *rapid.T) {
				s := rapid.SampledFrom(stores).Draw(t, "store")
				s.FailEpoch++
				failed = failed || s.ID == r.Peers[r.Leading].Store
			},
			"peer serves": func(t *rapid.T) {
				setLeader(env, r, rapid.IntRange(0, len(r.Peers)-1).Draw(t, "peer"))
				failed = false
			},
			"": func(t *rapid.T) {
				c := Call{region: r, leader: r.Leading}
				require.Equal(t, !failed, c.canTryLeader(env))
			},
		})
	})
}
