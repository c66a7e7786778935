package execute

import (
	"github.com/tikvx/tikvx/adapters/sim/internal/network"
	"github.com/tikvx/tikvx/ports"
)

// A snapshot needs the leader's lease or a read index, unless the request asks for a stale one. Around a change of
// leader there is neither, and the request fails with StaleCommand before any proposal. That is simulated for raw
// commands only, since the client retries all others.

// needsReadIndex reports whether a request takes a snapshot that only an established leader can give.
func needsReadIndex(c *network.Call) bool { return !c.Header.StaleRead && takesSnapshot(c.Request) }

// failsAtNewLeader reports whether a raw command that its region has admitted fails because its leader is new. Raft
// drops a read index request until the leader has committed an entry of its term (raftstore: store/peer.rs:
// read_index). A stale snapshot from before the election has an outdated term (store/util.rs: check_term).
func (srv *Server) failsAtNewLeader(h *pendingRequest, f *ports.RegionFault) bool {
	c := h.call
	isNew := srv.Now() < srv.Regions.Find(c.Header.Region.ID).Established
	if !isNew || !takesSnapshot(c.Request) || c.Header.StaleRead && (h.term != 0 || !c.Verb.Proposes()) {
		return false
	}
	*f = ports.RegionFault{Kind: ports.FaultStaleCommand}
	return true
}

// survivesTransfer reports whether a write needs no read index, and only a transfer has ended the term in which it
// arrived. The old leader rejects proposals from the start of a transfer, and the new one has all earlier entries, so
// none is left without a result (raft-rs: handle_transfer_leader).
func (srv *Server) survivesTransfer(h *pendingRequest) bool {
	r := srv.Regions.Find(h.call.Header.Region.ID)
	return h.call.Header.StaleRead && !h.stalled && r != nil && r.TransferredTerm == h.term && r.Term == h.term+1
}
