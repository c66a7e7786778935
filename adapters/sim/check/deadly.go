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
	if !req.Verb().Proposes() {
		return
	}
	if keys := ports.KeysOf(req); keys.Repeat() {
		m.report("a write request has a key twice: %T", req)
	}
}
