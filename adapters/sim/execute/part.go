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
		second := srv.Engine.SecondResolved(q, r.Extent())
		if second == nil {
			return false
		}
		bound := mvcc.AppendEncoded(nil, second)
		first := r.Extent()
		first.End = bound
		unseen := srv.Replies.New()
		unseen.Header(c.Verb)
		known := srv.Engine.ResolveLock(q, first, &unseen.Resolve)
		srv.Drop(unseen)
		for _, t := range known {
			srv.knows(s, t.StartTS, t.CommitTS)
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
