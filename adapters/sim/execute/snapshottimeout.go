package execute

import (
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/ports"
)

// coarseTick is the resolution of the clock from which a store computes deadlines
// (components/tikv_util/src/deadline.rs: now_coarse). A deadline is early by up to a tick, so that the answer races
// with the client's own timeout.
const coarseTick = ports.Instant(4 * time.Millisecond)

// boundsWait reports whether a request's wait for a snapshot ends with its MaxExecution
// (components/tikv_kv/src/lib.rs: snapshot). A request that may have been proposed has its snapshot already.
func (srv *Server) boundsWait(h *accepted) bool {
	return srv.Config.SnapshotTimeouts && h.call.Header.MaxExecution > 0 && !h.duplicate && !h.stalled && !h.deposed &&
		!h.store.Memory.Has(h.call)
}

// awaitSnapshot lets a request try again for its snapshot soon, or answers it with a timeout if its time is over.
// TiKV has no region error for that (src/storage/errors.rs: extract_key_error).
func (srv *Server) awaitSnapshot(h *accepted) {
	c, now := h.call, srv.Now()
	if deadline := (h.arrived - h.arrived%coarseTick).Add(c.Header.MaxExecution); now < deadline {
		srv.Add(min(now+max(kernel.HeartbeatTime, (now-h.arrived)/16), deadline), h.kept())
		srv.Limit(c)
		return
	}
	abort := fmt.Sprintf("Error(Kv(Error(Timeout(%v))))", c.Header.MaxExecution)
	if c.Verb.ReadsSnapshot() {
		abort = fmt.Sprintf("Error(Txn(Error(Engine(Error(Timeout(%v))))))", c.Header.MaxExecution)
	}
	b := srv.Replies.New()
	header := b.Header(c.Verb)
	if !b.Abort(abort, fmt.Sprintf("timeout after %v", c.Header.MaxExecution)) {
		b.Fault = ports.RegionFault{Kind: ports.FaultServerIsBusy, Deadline: true, Text: "deadline is exceeded"}
		header.Fault = &b.Fault
	}
	c.Underway, c.Decided = false, true
	srv.Seal(b)
	srv.Conclude(c, b, false)
}

// takesSnapshot reports whether a store gets a snapshot of the region before it executes a request. Plain raw writes
// and changes of whole ranges are proposed without one (src/storage/mod.rs).
func takesSnapshot(req ports.Request) bool {
	switch q := req.(type) {
	case *ports.RawPutRequest:
		return q.ForCAS
	case *ports.RawDeleteRequest:
		return q.ForCAS
	case *ports.RawBatchPutRequest:
		return q.ForCAS
	case *ports.RawBatchDeleteRequest:
		return q.ForCAS
	case *ports.RawDeleteRangeRequest, *ports.DeleteRangeRequest, *ports.SplitRegionRequest,
		*ports.PrepareFlashbackToVersionRequest, *ports.RawCoprocessorRequest:
		return false
	}
	return true
}
