package region

import (
	"bytes"

	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/ports"
)

// merger is how far a region has come that is to become part of its neighbour.
//
//	fenced ──▶ prepared ──▶ gone: the neighbour has taken its range
//	                 └────▶ back: the neighbour has changed meanwhile
//
// A region is fenced only if it has pessimistic locks, until all that was proposed before is applied
// (raftstore: store/peer.rs: pre_propose_prepare_merge).
type merger struct {
	target *Region
	// epoch is the neighbour's as the merge was proposed. A neighbour that has another one by then does not take the
	// Region (store/fsm/peer.rs: validate_merge_peer).
	epoch    ports.Epoch
	Prepared bool
}

// Merge lets a region become part of its neighbour, in two steps and some time. False: they are no neighbours, have not
// the same stores, or one of them is busy with another change (store/fsm/peer.rs: check_merge_proposal).
func (g *Groups) Merge(source, target ports.RegionID) bool {
	s, t := g.ByID[source], g.ByID[target]
	if s == nil || t == nil || !g.mergeable(s, t) {
		return false
	}
	g.Count(choose.FaultMerge)
	s.Merging = &merger{target: t, epoch: t.Epoch}
	if g.Engine.Pessimistic(s.Extent()) {
		g.mergeLater(s)
		return true
	}
	g.prepareMerge(s)
	return true
}

func (g *Groups) mergeable(s, t *Region) bool {
	_, led := g.Serving(s)
	return led && s.Merging == nil && t.Merging == nil && !s.InFlashback && !t.InFlashback &&
		len(s.Late)+len(t.Late) == 0 && !s.Joint() && s.besides(t) && SameStores(s.Peers, t.Peers)
}

// besides reports whether a bound of one region is the other's (store/util.rs: is_sibling_regions).
func (r *Region) besides(o *Region) bool {
	return len(r.Range.Start) > 0 && bytes.Equal(r.Range.Start, o.Range.End) ||
		len(r.Range.End) > 0 && bytes.Equal(r.Range.End, o.Range.Start)
}

// SameStores reports whether two regions have peers of the same kind on the same stores
// (store/util.rs: region_on_same_stores).
func SameStores(a, b []ports.Peer) bool {
	if len(a) != len(b) {
		return false
	}
	for _, p := range a {
		same := false
		for _, o := range b {
			same = same || p.Store == o.Store && p.Role == o.Role && p.Witness == o.Witness
		}
		if !same {
			return false
		}
	}
	return true
}

// mergeLater plans the next step of a merge.
func (g *Groups) mergeLater(s *Region) {
	m := s.Merging
	g.After(g.Now()+kernel.MergeTime<<g.Choose(choose.SiteMerge, 9), func() {
		if s.Merging == m {
			g.continueMerge(s)
		}
	})
}

// continueMerge takes the next step of a merge, if there are leaders to take it.
func (g *Groups) continueMerge(s *Region) {
	m := s.Merging
	_, led := g.Serving(s)
	switch {
	case !m.Prepared && led:
		g.prepareMerge(s)
	case !m.Prepared:
		g.mergeLater(s)
	// TiKV completes no merge into a region in a flashback (store/util.rs: check_flashback_state). It goes on trying,
	// while this merge is given up: see docs/decisions.
	case g.ByID[m.target.ID] != m.target || m.target.Epoch != m.epoch || m.target.InFlashback:
		if !led {
			g.mergeLater(s)
			return
		}
		g.rollbackMerge(s)
	case !g.takes(m.target) || len(s.Late)+len(m.target.Late) > 0:
		// The neighbour's peers wait for what those of the region have yet to apply.
		g.mergeLater(s)
	default:
		g.commitMerge(s)
	}
}

// takes reports whether a region can be given a neighbour's range now: the command is proposed like any other.
func (g *Groups) takes(t *Region) bool {
	_, led := g.Serving(t)
	return led && t.Merging == nil
}

// prepareMerge puts a region in the state in which it can only merge, with a new epoch: neither data nor peers change
// (store/fsm/apply.rs: exec_prepare_merge).
func (g *Groups) prepareMerge(s *Region) {
	s.Merging.Prepared = true
	g.Engine.ReplicateLocks(s.Extent())
	s.Epoch.Version++
	s.Epoch.ConfVer++
	g.Note(kernel.NoteMerging, uint64(s.ID), uint64(s.Merging.target.ID), 0)
	g.Report(s)
	g.mergeLater(s)
}

// commitMerge gives a region's range to its neighbour, whose version is then above both
// (store/fsm/apply.rs: exec_commit_merge). Reads of the region may have been served elsewhere, so that the neighbour's
// leader needs a new max_ts, and stale reads are safe where both were (store/fsm/peer.rs: on_ready_commit_merge).
func (g *Groups) commitMerge(s *Region) {
	t := s.Merging.target
	t.Epoch.Version = max(s.Epoch.Version, t.Epoch.Version) + 1
	i := g.At(s.Range.Start)
	if bytes.Equal(t.Range.End, s.Range.Start) && len(s.Range.Start) > 0 {
		t.Range.End = s.Range.End
	} else {
		t.Range.Start = s.Range.Start
	}
	g.Remove(i)
	g.CutOff(s, 0)
	g.syncMaxTS(t)
	t.Safe.TS = min(t.Safe.TS, s.Safe.TS)
	t.forgetBuckets()
	g.Note(kernel.NoteMerged, uint64(s.ID), uint64(t.ID), 0)
	g.Report(t)
}

// rollbackMerge ends the merge of a region, which gets a new version (store/fsm/apply.rs: exec_rollback_merge).
func (g *Groups) rollbackMerge(s *Region) {
	s.Merging = nil
	s.Epoch.Version++
	g.Note(kernel.NoteMergedBack, uint64(s.ID), 0, 0)
	g.Report(s)
}

// refusesMerging reports whether a region that merges refuses a request, and sets the error. A fenced region proposes
// nothing. A prepared region serves no reads either, because its neighbour may have taken its range already: its lease
// is suspect, and there is no read index (store/peer.rs: propose_normal, on_leader_commit_idx_changed, pre_read_index).
// Transactional writes begin with a read (storage/txn/scheduler.rs), plain raw ones do not (storage/mod.rs: raw_put).
func (g *Groups) refusesMerging(r *Region, req ports.Request, f *ports.RegionFault) bool {
	switch {
	case !r.Merging.Prepared && !req.Verb().Proposes():
		return false
	case !r.Merging.Prepared || proposesBlindly(req):
		*f = ports.RegionFault{Kind: ports.FaultProposalInMergingMode}
	default:
		*f = ports.RegionFault{Kind: ports.FaultReadIndexNotReady, Text: "can not read index due to merge"}
	}
	return true
}

// proposesBlindly reports whether a write does not read first: raw ones that need no latch.
func proposesBlindly(req ports.Request) bool {
	switch q := req.(type) {
	case *ports.RawPutRequest:
		return !q.ForCAS
	case *ports.RawBatchPutRequest:
		return !q.ForCAS
	case *ports.RawDeleteRequest:
		return !q.ForCAS
	case *ports.RawBatchDeleteRequest:
		return !q.ForCAS
	case *ports.RawDeleteRangeRequest:
		return true
	}
	return false
}

// MergeSomewhere merges a region with one of its neighbours.
func (g *Groups) MergeSomewhere() {
	g.MergeAt(g.Choose(choose.SiteVictim, len(g.Ordered)), g.Choose(choose.SiteCandidate, 2) == 1)
}

// MergeAt merges the region at an index with the next one, or, if it is the last or below is set, with the one before.
// Those that lie on other stores are moved there first.
func (g *Groups) MergeAt(i int, below bool) {
	neighbour := i + 1
	if neighbour == len(g.Ordered) || below && i > 0 {
		neighbour = i - 1
	}
	if neighbour < 0 {
		return
	}
	if s, t := g.Ordered[i], g.Ordered[neighbour]; !g.Merge(s.ID, t.ID) {
		g.align(s, t)
	}
}

// align moves a peer to where the neighbour has one and the region does not, so that they can merge some day
// (PD: pkg/schedule/operator/create_operator.go: CreateMergeRegionOperator).
func (g *Groups) align(s, t *Region) {
	for _, from := range s.Peers {
		if _, both := t.PeerOn(from.Store); both {
			continue
		}
		for _, to := range t.Peers {
			if g.MovePeer(s.ID, from.Store, to.Store) {
				return
			}
		}
	}
}
