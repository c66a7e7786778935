package region

import "github.com/tikvx/tikvx/ports"

// A leader's heartbeat lists the peers whose log lags as pending (raftstore: store/peer.rs: collect_pending_peers). The
// simulator lists only those on TiFlash, since clients use the list for no other peers.

// pendingPeers returns the region's lagging peers on TiFlash.
func (g *Groups) pendingPeers(r *Region) []ports.PeerID {
	var pending []ports.PeerID
	for i := range r.Late {
		if id := r.Late[i].Peer; g.onTiFlash(r, id) {
			pending = append(pending, id)
		}
	}
	return pending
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
