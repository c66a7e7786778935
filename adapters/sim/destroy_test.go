package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// writeToDestroyedPeer sends a write to a peer that is destroyed before responding, and returns the region error.
func writeToDestroyedPeer(t *testing.T, choice int, splits ...[]byte) (*harness, *ports.RegionFault) {
	t.Helper()
	config := rawConfig(choiceMap{SiteStale: {choice}},
		FaultsOf(FaultStaleCommand, FaultDestroyPeer, FaultMovePeer, FaultMerge))
	config.Splits = splits
	s := newHarness(t, config)
	old := s.w.regions.Ordered[0]
	peer := old.Leader
	f := s.regionErr(s.send(put("a", "1")))
	_, there := old.Peer(peer)
	require.True(t, !there || s.w.regions.ByID[old.ID] == nil, "it is gone")
	return s, f
}

// The remaining peers may or may not commit a destroyed peer's proposal.
func TestDestroyedPeerWriteMayBeApplied(t *testing.T) {
	for choice, want := range map[int]string{5: "", 6: "1", 7: "", 8: "1"} {
		var splits [][]byte
		if choice > 6 {
			splits = [][]byte{[]byte("m")}
		}
		s, f := writeToDestroyedPeer(t, choice, splits...)
		require.Equal(t, ports.FaultRegionNotFound, f.Kind)
		require.True(t, f.MayBeApplied(), f.Text)
		require.Equal(t, want, s.rawValue("a"), "choice %d", choice)
		require.EqualValues(t, 1, s.w.Counts()[FaultDestroyPeer])
		s.w.Run(s.w.Now().Add(time.Minute), nil)
		for _, r := range s.w.regions.Ordered {
			require.Len(t, r.Peers, 3, "PD replaces what was removed")
		}
	}
}

// A request with a stale route gets a RegionNotFound error that proves that nothing was proposed.
func TestStaleRouteErrorProvesNotApplied(t *testing.T) {
	s := newHarness(t, Config{})
	r := s.w.regions.Ordered[0]
	hdr := ports.Header{Region: r.RegionVersion, Peer: r.Peers[0]}
	hdr.Region.ID = 99
	f := s.regionErr(s.sendTo(ports.Endpoint{Store: 1, Address: s.w.stores[0].Address}, &hdr, prewriteOf(10, "a", "a")))
	require.Equal(t, ports.FaultRegionNotFound, f.Kind)
	require.False(t, f.MayBeApplied(), f.Text)
}
