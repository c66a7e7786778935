package execute

import (
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/adapters/sim/region"
	"github.com/tikvx/tikvx/ports"
)

// waits lets a replica read wait until its peer has applied what its leader had committed, and reports whether it does.
// Without an answer of the leader, the read waits, too.
func (srv *Server) waits(h *accepted) bool {
	hdr := &h.call.Header
	r := srv.Regions.ByID[hdr.Region.ID]
	if r == nil || hdr.StaleRead || hdr.Peer.ID == r.Leader || hdr.Peer.Store != h.store.ID ||
		!region.ReplicaReads(hdr, h.call.Request) {
		return false
	}
	var f ports.RegionFault
	own, there := r.Peer(hdr.Peer.ID)
	if !there || r.Absent(own.ID) || !srv.Regions.AdmitReplica(r, own, hdr, h.call.Request, &f) {
		return false
	}
	late := r.Lateness(own.ID)
	switch _, led := srv.Regions.Serving(r); {
	case late == nil && led:
		return false
	case srv.boundsWait(h):
		srv.awaitSnapshot(h)
		return true
	case late != nil:
		late.Waiting = append(late.Waiting, h.kept())
	default:
		srv.Add(srv.Now()+kernel.HeartbeatTime, h.kept())
	}
	srv.Limit(h.call)
	return true
}

// stalls lets a request wait at a leader that has lost its majority: its proposals are not committed, and it must not
// serve reads after its lease.
func (srv *Server) stalls(h *accepted) bool {
	hdr := &h.call.Header
	r := srv.Regions.ByID[hdr.Region.ID]
	if r == nil || r.Cut == 0 || hdr.Peer.ID != r.Leader || hdr.Peer.Store != h.store.ID ||
		hdr.Region.Epoch.Version != r.Epoch.Version {
		return false
	}
	if reads := !h.call.Verb.Proposes(); reads && (hdr.StaleRead || srv.Regions.Leased(r)) {
		return false
	}
	if srv.boundsWait(h) && !srv.Regions.Leased(r) && takesSnapshot(h.call.Request) {
		srv.awaitSnapshot(h)
		return true
	}
	later := h.kept()
	later.stalled = true
	r.Stalled = append(r.Stalled, later)
	srv.Limit(h.call)
	return true
}
