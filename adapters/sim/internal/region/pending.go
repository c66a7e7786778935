package region

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// A leader's heartbeat lists the peers whose log lags as pending (raftstore: store/peer.rs: collect_pending_peers). The
// simulator lists only those on TiFlash, since clients use the list for no other peers.

// reportedPeers returns the region's peers, with those that lag on TiFlash marked as pending.
func (g *Groups) reportedPeers(r *Region) []ports.Peer {
	peers := r.Peers
	for i, p := range r.Peers {
		if r.Lateness(p.ID) != nil && g.onTiFlash(r, p.ID) {
			peers = slices.Clone(peers)
			peers[i].Pending = true
		}
	}
	return peers
}

// reportLag reports a region to PD after a peer on TiFlash has fallen behind or caught up.
func (g *Groups) reportLag(r *Region, peer ports.PeerID) {
	if g.onTiFlash(r, peer) {
		g.Report(r)
	}
}

func (g *Groups) onTiFlash(r *Region, id ports.PeerID) bool {
	p, ok := r.Peer(id)
	return ok && g.Stores.Get(p.Store).TiFlash
}
