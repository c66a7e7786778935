package monitor

import (
	"bytes"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// checkFatalRequest reports, at send time, a request that can crash a real store: a request with a
// timestamp that PD has not allocated yet, a reversed range, or a write with a duplicate key. The check is stricter
// than the stores, which tolerate some of these requests ([sim.Violation]).
func (m *Invariants) checkFatalRequest(req ports.Request) {
	m.checkAllocated("request", sim.RaisesMaxTS(req))
	if isSingleKey(req) {
		return
	}
	if !ports.RangesOf(req).All(isOrdered) {
		m.Fail(verdict.ValidRequests, "a request has a reversed range: %T", req)
	}
	if keys := ports.KeysOf(req); req.Verb().Proposes() && keys.Repeat() {
		m.Fail(verdict.ValidRequests, "a write request has a key twice: %T", req)
	}
}

func isOrdered(r ports.KeyRange) bool { return len(r.End) == 0 || bytes.Compare(r.Start, r.End) <= 0 }

// isSingleKey reports whether req is a get, or a prewrite or commit of a single key. These requests are the most
// frequent.
func isSingleKey(req ports.Request) bool {
	switch q := req.(type) {
	case *ports.GetRequest:
		return true
	case *ports.PrewriteRequest:
		return len(q.Mutations) == 1
	case *ports.CommitRequest:
		return len(q.Keys) == 1
	}
	return false
}
