package execute

import (
	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// Stores execute some requests in several proposals, each admitted by itself: ResolveLock without keys
// (txn/commands/resolve_lock.rs: NextCommand), and FlashbackToVersion (flashback_to_version.rs). When a later one is
// refused, the answer is a region error, although the earlier ones are applied. TiKV begins another proposal after 256
// keys; here one key can be enough.

// breaksOff reports whether a request can be given up after its first proposal.
func (srv *Server) breaksOff(req ports.Request) bool {
	switch q := req.(type) {
	case *ports.ResolveLockRequest:
		return len(q.Keys) == 0 && srv.Faults.Has(choose.FaultSplit)
	case *ports.FlashbackToVersionRequest:
		return srv.Faults.Has(choose.FaultBusy)
	}
	return false
}

// breakOff executes the first part of a request, and lets the region split before the others, or the request's time end
// where it is in flashback. It returns false if there is only one part.
func (srv *Server) breakOff(h *accepted, f *ports.RegionFault) bool {
	c, s := h.call, h.store
	r := srv.Regions.ByID[c.Header.Region.ID]
	if len(r.Late) > 0 {
		r.Miss()
	}
	switch q := c.Request.(type) {
	case *ports.ResolveLockRequest:
		bound := srv.resolveFirst(h, q, r.Extent())
		if bound == nil {
			return false
		}
		srv.Regions.Split(bound)
		if srv.Regions.Admit(s, &c.Header, c.Request, f) {
			return false
		}
	case *ports.FlashbackToVersionRequest:
		if !srv.Engine.BeginFlashback(q, r.Extent(), r.InFlashback) {
			return false
		}
		srv.Count(choose.FaultBusy)
		*f = ports.RegionFault{Kind: ports.FaultServerIsBusy, Deadline: true, Text: "deadline is exceeded"}
	}
	srv.CallNote(kernel.NoteExecute, c, uint64(s.ID))
	srv.Waits.Wake(s, true)
	return true
}

// resolveStep executes one proposal of a ResolveLock without keys, and reports whether another one follows after
// [Config].ResolveTime. That one is admitted anew, and refused if the request's execution limit has passed.
func (srv *Server) resolveStep(h *accepted) bool {
	c, s := h.call, h.store
	q, ok := c.Request.(*ports.ResolveLockRequest)
	if !ok || len(q.Keys) > 0 || h.duplicate {
		return false
	}
	r := srv.Regions.ByID[c.Header.Region.ID]
	if r == nil {
		return false
	}
	if len(r.Late) > 0 {
		r.Miss()
	}
	rest := r.Extent()
	if h.resume != nil {
		rest.Start = h.resume
	}
	bound := srv.resolveFirst(h, q, rest)
	if bound == nil {
		return false
	}
	srv.CallNote(kernel.NoteExecute, c, uint64(s.ID))
	srv.Waits.Wake(s, true)
	next := h.kept()
	next.resume, c.Underway = bound, true
	srv.Add(srv.Now().Add(srv.Config.ResolveTime), next)
	if !c.Answered() {
		srv.Limit(c)
	}
	return true
}

// resolveFirst resolves the first lock of an extent, and returns the region bound of the second. Without a second one
// it does nothing, and returns nil.
func (srv *Server) resolveFirst(h *accepted, q *ports.ResolveLockRequest, x mvcc.Extent) (bound []byte) {
	second := srv.Engine.SecondResolved(q, x)
	if second == nil {
		return nil
	}
	x.End = mvcc.AppendEncoded(nil, second)
	var unseen ports.ResolveLockReply
	for _, t := range srv.Engine.ResolveLock(q, x, &unseen) {
		srv.knows(h.store, t.StartTS, t.CommitTS)
	}
	srv.Monitor.Executed(&h.call.Header, q, &unseen)
	return x.End
}
