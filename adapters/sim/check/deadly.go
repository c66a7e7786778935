package check

import (
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// deadly reports requests that can end the process of a real store, as soon as they are sent (23): with a timestamp
// that PD has not reached, and writes in which a key is there twice. It is stricter than the stores, which tolerate
// some of them ([sim.Violation]).
func (m *Invariants) deadly(req ports.Request) {
	m.known("request", sim.RaisesMaxTS(req))
	if oneKey(req) || !req.Verb().Proposes() {
		return
	}
	if keys := ports.KeysOf(req); keys.Repeat() {
		m.report("a write request has a key twice: %T", req)
	}
}

// oneKey reports whether a request is one of the frequent ones that have a single key.
func oneKey(req ports.Request) bool {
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
