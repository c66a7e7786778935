package execute

import (
	"fmt"

	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/adapters/sim/message"
	"github.com/tikvx/tikvx/adapters/sim/network"
	"github.com/tikvx/tikvx/adapters/sim/region"
	"github.com/tikvx/tikvx/adapters/sim/script"
	"github.com/tikvx/tikvx/adapters/sim/store"
	"github.com/tikvx/tikvx/ports"
)

// onExecute lets a store do what a request asks for.
func (srv *Server) onExecute(h *accepted) {
	c, s := h.call, h.store
	if !s.Up || s.Incarnation != h.incarnation {
		c.Underway = c.Underway && h.duplicate
		return // lost with the process, before it took effect
	}
	if s.Hung {
		srv.PileUp(c, s, h.kept())
		return
	}
	if h.duplicate && c.Underway {
		srv.Add(max(srv.Now(), c.Arrival())+8*kernel.ExecuteTime, h.kept())
		return
	}
	if h.duplicate && c.Decided ||
		h.refused == 0 && (c.Header.ReplicaRead && srv.waits(h) || srv.Regions.Cut > 0 && srv.stalls(h)) {
		return
	}
	if len(s.Memory) > 0 && srv.latched(h) {
		return
	}
	c.Underway = c.Underway && h.duplicate
	b := srv.Replies.New()
	parked := srv.serve(h, b)
	if h.duplicate {
		srv.Count(h.fault)
	}
	if parked {
		srv.Drop(b)
		return
	}
	if srv.Config.StoreTimes {
		srv.reportTimes(h, b)
	}
	srv.Conclude(c, b, h.duplicate)
}

// latched lets a request wait for keys whose locks are in the store's memory, and reports whether it does.
func (srv *Server) latched(h *accepted) bool {
	until := h.store.Memory.Latched(h.call, h.call.Request)
	if until != 0 {
		srv.Add(max(srv.Now(), until)+kernel.ExecuteTime, h.kept())
	}
	return until != 0
}

// serve executes a request, or finds out why not, and reports whether it waits, for a lock or to be applied: there is
// no reply then.
func (srv *Server) serve(h *accepted, b *message.Reply) (parked bool) {
	c, s := h.call, h.store
	header := b.Header(c.Verb)
	f, proposes := &b.Fault, c.Verb.Proposes()
	srv.Regions.Outside = false
	if !h.duplicate {
		s.Release(c)
	}
	switch {
	case h.refused > 0:
		*f = overThreshold(h.refused)
	case h.deposed:
		if srv.onDeposed(h, f) {
			return true
		}
	case srv.Config.API != APIAny && srv.Config.API.refuses(c.Header.API, c.Request, b):
		srv.Seal(b)
		return false
	case !s.Applying && (s.Overloaded || !srv.Calm()) && srv.busy(c, s, f):
	case c.Header.MaxExecution > 0 && srv.Now().Sub(h.arrived) > c.Header.MaxExecution:
		// src/storage/errors.rs: an exceeded deadline is answered as ServerIsBusy.
		*f = ports.RegionFault{Kind: ports.FaultServerIsBusy, Deadline: true, Text: "deadline is exceeded"}
	case srv.deposed(h):
		srv.stale(h, f, !h.stalled && srv.Choose(choose.SiteCandidate, 2) == 1)
		if srv.destroyed(&c.Header) {
			region.NotFound(&c.Header, f)
		}
	case !proposes && srv.ahead(s, c, f):
	case len(s.Memory) > 0 && s.Memory.Meets(&c.Header, c.Request, b.Reply):
		srv.executedOn(s, c, b)
		return false
	case !srv.Regions.Admit(s, &c.Header, c.Request, f):
	case proposes && srv.ahead(s, c, f):
	case proposes && entrySize(c) > srv.Config.RaftEntryMaxSize:
		// store/peer.rs: propose_normal.
		*f = ports.RegionFault{Kind: ports.FaultRaftEntryTooLarge, Text: fmt.Sprintf(
			"raft entry is too large, region %d, entry size %d", c.Header.Region.ID, entrySize(c))}
	default:
		if !srv.Calm() {
			if lost, parked := srv.loseTrack(h, f); parked {
				return true
			} else if lost {
				break
			}
		}
		if srv.hold(h) || srv.Config.ResolveTime > 0 && srv.resolveStep(h) {
			return true
		}
		if reason := srv.forbiddenHere(&c.Header, c.Request); reason != "" {
			srv.violation(c, reason)
		}
		if !srv.Faultless() && srv.failRaw(s, c, b) {
			return false
		}
		srv.perform(s, &c.Header, c.Request, b)
		if srv.Waits.At(s).TakeMet() {
			srv.Waits.Park(c, s, h.duplicate, b.Reply.(*ports.PessimisticLockReply).Errors[0].Lock.Key)
			srv.Executed(c, s)
			return true
		}
		srv.executedOn(s, c, b)
		return false
	}
	header.Fault = f
	srv.Seal(b)
	if f.MayBeApplied() {
		srv.Doubt(c)
	}
	return false
}

// busy reports whether a store refuses a request because of its load, and sets the error.
func (srv *Server) busy(c *network.Call, s *store.Store, f *ports.RegionFault) bool {
	switch {
	case srv.Scripted(c, script.Busy) || srv.Fault(choose.SiteBusy, choose.FaultBusy):
		*f = ports.RegionFault{Kind: ports.FaultServerIsBusy, Text: "scheduler is busy"}
	case s.Overloaded:
		*f = ports.RegionFault{Kind: ports.FaultServerIsBusy, Text: "raftstore is busy"}
	default:
		return false
	}
	return true
}

// executedOn ends the execution of a request that has a reply of its own.
func (srv *Server) executedOn(s *store.Store, c *network.Call, b *message.Reply) {
	srv.CallNote(kernel.NoteExecute, c, uint64(s.ID))
	srv.Monitor.Executed(&c.Header, c.Request, b.Reply)
	srv.Seal(b)
	srv.Waits.Wake(s, true)
	srv.Executed(c, s)
}

// deposed reports whether the store has lost the leadership under which it has accepted a write.
func (srv *Server) deposed(h *accepted) bool {
	if h.term == 0 || !h.stalled && !h.call.Verb.Proposes() {
		return false
	}
	r := srv.Regions.Find(h.call.Header.Region.ID)
	return r == nil || h.term != r.Term
}

// loseTrack lets a store lose track of a write, as the chooser or a script decides: the store answers StaleCommand or
// UndeterminedResult, its peer is destroyed, or the write is given up after a part of it. No TiKV answers
// UndeterminedResult yet: when a write's callback is dropped, it ends its process (src/storage/txn/scheduler.rs:
// is_undetermined_error).
func (srv *Server) loseTrack(h *accepted, f *ports.RegionFault) (lost, parked bool) {
	if h.call.Verb.Proposes() && srv.Scripted(h.call, script.Destroy) {
		return srv.destroyProposer(h, f, true, false)
	}
	allowed, choices := srv.Faults, 5
	if allowed.Has(choose.FaultDestroyPeer) {
		choices = 9
	}
	whole := choices
	if srv.breaksOff(h.call.Request) {
		choices++
	}
	choice := srv.Choice(choose.SiteStale, choices)
	if choice == whole {
		return srv.breakOff(h, f), false
	}
	applied, second := choice%2 == 0, (choice-1)/2%2 == 1
	switch {
	case choice == 0 || !h.call.Verb.Proposes():
		return false, false
	case choice > 4 || !allowed.Has(choose.FaultStaleCommand) && !allowed.Has(choose.FaultUndetermined):
		merges := allowed.Has(choose.FaultMerge) && (second || !allowed.Has(choose.FaultMovePeer))
		if !merges && !allowed.Has(choose.FaultMovePeer) {
			return false, false
		}
		return srv.destroyProposer(h, f, applied, merges)
	}
	srv.stale(h, f, applied)
	class := choose.FaultStaleCommand
	if second && allowed.Has(choose.FaultUndetermined) || !allowed.Has(choose.FaultStaleCommand) {
		class, f.Kind = choose.FaultUndetermined, ports.FaultUndeterminedResult
	}
	srv.Count(class)
	return true, false
}

// stale answers StaleCommand to a proposal of an earlier term, which may be applied nevertheless (raftstore:
// store/peer.rs: proposals of an earlier term are cleared).
func (srv *Server) stale(h *accepted, f *ports.RegionFault, applied bool) {
	c := h.call
	*f = ports.RegionFault{Kind: ports.FaultStaleCommand}
	if !applied {
		return
	}
	unseen := srv.Replies.New()
	unseen.Header(c.Verb)
	hdr := c.Header
	if r := srv.Regions.ByID[hdr.Region.ID]; r != nil && r.Leader != 0 && r.Epoch.Version == hdr.Region.Epoch.Version {
		c.Decided = c.Decided || c.Verb.Raw()
		on := h.store
		if leader, ok := r.Peer(r.Leader); ok {
			on = srv.Stores.Get(leader.Store) // its reads may have raised the least commit timestamp
		}
		srv.perform(on, &hdr, c.Request, unseen)
		srv.Waits.At(on).TakeMet() // what has met a lock was never proposed
		srv.CallNote(kernel.NoteExecute, c, uint64(on.ID))
		srv.Monitor.Executed(&hdr, c.Request, unseen.Reply)
		srv.Waits.Wake(on, false)
	}
	srv.Drop(unseen)
}
