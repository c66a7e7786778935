package region

import (
	"fmt"

	"github.com/tikvx/tikvx/adapters/sim/store"
	"github.com/tikvx/tikvx/ports"
)

// barred reports whether a region that is in flashback takes no such request: it takes those of flashbacks, and reads
// below the flashback's start (raftstore: store/util.rs: check_flashback_state).
func (r *Region) barred(req ports.Request) bool {
	if !r.InFlashback {
		return false
	}
	switch req.(type) {
	case *ports.PrepareFlashbackToVersionRequest, *ports.FlashbackToVersionRequest:
		return false
	}
	read := ports.ReadTS(req)
	return read == 0 || read >= r.FlashbackStart
}

// flashbackText is the reason for which a request is barred (raftstore: errors.rs).
func (r *Region) flashbackText() string {
	return fmt.Sprintf("region %d is in the flashback progress with start_ts %d", r.ID, uint64(r.FlashbackStart))
}

// Admit checks a request before its execution, and sets the error. The order of the checks is TiKV's (raftstore:
// store/fsm/peer.rs: pre_propose_raft_command; store/util.rs).
func (g *Groups) Admit(s *store.Store, hdr *ports.Header, req ports.Request, f *ports.RegionFault) bool {
	r := g.Find(hdr.Region.ID)
	return r != nil && g.ordinary(r, s, hdr) && InRegion(r.extentFor(hdr), req) || g.examine(r, s, hdr, req, f)
}

// ordinary reports whether a request has reached the leader of a region as it is, and nothing is going on there. Only
// its keys can be a reason to refuse it then. Each other reason in examine needs a condition here.
func (g *Groups) ordinary(r *Region, s *store.Store, hdr *ports.Header) bool {
	own, _ := r.PeerOn(s.ID)
	return own.ID != 0 && own.ID == r.Leader && own.ID == hdr.Peer.ID && hdr.Peer.Store == s.ID && !hdr.StaleRead &&
		hdr.Region.Epoch.Version == r.Epoch.Version &&
		len(r.Late) == 0 && !r.Recovering && r.Merging == nil && !r.InFlashback && g.Full == 0 && g.Now() >= r.Synced
}

// examine is Admit with all its checks. r is nil if there is no such region.
func (g *Groups) examine(r *Region, s *store.Store, hdr *ports.Header, req ports.Request, f *ports.RegionFault) bool {
	if req.Verb().StoreLevel() {
		return true
	}
	if hdr.Peer.Store != s.ID {
		*f = ports.RegionFault{Kind: ports.FaultStoreNotMatch, Store: s.ID}
		return false
	}
	var own ports.Peer
	if r != nil {
		own, _ = r.PeerOn(s.ID)
	}
	if own.ID == 0 || len(r.Late) > 0 && r.Absent(own.ID) {
		noPeer(hdr, req, f)
		return false
	}
	if own.ID != hdr.Peer.ID {
		*f = ports.RegionFault{Kind: ports.FaultMismatchPeerID}
		return false
	}
	if r.Recovering && own.ID == r.Leader {
		*f = ports.RegionFault{Kind: ports.FaultRecoveryInProgress}
		return false
	}
	switch leads := own.ID == r.Leader; {
	case !leads && !ReplicaReads(hdr, req):
		g.notLeader(r, own, hdr, req, f)
		return false
	case !leads:
		return g.AdmitReplica(r, own, hdr, req, f)
	case hdr.StaleRead && ReplicaReads(hdr, req):
		if g.AdmitReplica(r, own, hdr, req, f) {
			return true
		}
		if f.Kind != ports.FaultDataIsNotReady || !g.Leased(r) {
			return false
		}
		// A leader serves a stale read that is not safe like any other (store/worker/read.rs: propose_raft_command).
		*f = ports.RegionFault{}
	}
	// Data commands compare the version only; peers may have changed (store/util.rs: check_region_epoch).
	if hdr.Region.Epoch.Version != r.Epoch.Version {
		*f = ports.RegionFault{Kind: ports.FaultEpochNotMatch, Regions: g.siblings(r, hdr.Region.Epoch.Version)}
		if req.Verb() == ports.VerbSplitRegion {
			f.Regions = f.Regions[:1] // store/util.rs: validate_split_region
		}
		return false
	}
	if r.Merging != nil && g.refusesMerging(r, req, f) {
		return false
	}
	if g.Full > 0 && req.Verb().Proposes() && g.refusesFull(r, s, hdr, req.Verb(), f) {
		return false
	}
	if r.barred(req) {
		*f = ports.RegionFault{Kind: ports.FaultFlashbackInProgress, Text: r.flashbackText()}
		return false
	}
	if !g.accepts(r.extentFor(hdr), req) {
		*f = ports.RegionFault{Kind: ports.FaultKeyNotInRegion}
		return false
	}
	if q, ok := req.(*ports.PrewriteRequest); ok && (q.UseAsyncCommit || q.TryOnePC) && g.Now() < r.Synced {
		// txn/commands/prewrite.rs: check_max_ts_synced
		*f = ports.RegionFault{Kind: ports.FaultMaxTimestampNotSynced}
		return false
	}
	return true
}

// noPeer answers a request for a region of which the store has no peer. A command that reads before it proposes fails
// at the read (store/worker/read.rs). Any other gets the text with which destroyed peers answer, too (raftstore:
// router.rs: send_command).
func noPeer(hdr *ports.Header, req ports.Request, f *ports.RegionFault) {
	if proposesBlindly(req) {
		NotFound(hdr, f)
		return
	}
	*f = ports.RegionFault{Kind: ports.FaultRegionNotFound, Text: fmt.Sprintf("region %d is missing", hdr.Region.ID)}
}

// NotFound is the text that can follow a proposal (raftstore: errors.rs: RegionNotFound).
func NotFound(hdr *ports.Header, f *ports.RegionFault) {
	*f = ports.RegionFault{Kind: ports.FaultRegionNotFound, Text: fmt.Sprintf("region %d not found", hdr.Region.ID)}
}

// maxSiblings bounds the regions that an epoch error brings (peer.rs: MAX_REGIONS_IN_ERROR).
const maxSiblings = 10

// siblings returns the region and those that were cut off it since a version, which lie below it or, with LeftDerive,
// above (peer.rs: collect_sibling_region).
func (g *Groups) siblings(r *Region, requested uint64) []ports.Region {
	list := []ports.Region{Described(r.Region)}
	newest := r.Epoch.Version
	if requested >= newest {
		return list
	}
	left := newest - requested
	step := -1
	if g.Config.LeftDerive {
		step = 1
	}
	for i := g.At(r.Range.Start) + step; i >= 0 && i < len(g.Ordered) && left > 0 &&
		len(list) <= maxSiblings; i += step {
		next := g.Ordered[i]
		left--
		if v := next.Epoch.Version; v >= newest {
			left += v - newest
			newest = v
		}
		list = append(list, Described(next.Region))
	}
	return list
}

// Described is a region as stores describe it: the protocol has no place for its leader.
func Described(r ports.Region) ports.Region {
	r.Leader, r.Down = 0, nil
	return r
}
