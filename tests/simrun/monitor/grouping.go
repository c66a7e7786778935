package monitor

import (
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// CheckKeysInRegion checks that a request's keys belong to the request's region. A store does not reject a batch with
// keys of other regions: the store responds as if these keys did not exist. r is the region's current state, or nil.
func (m *Invariants) CheckKeysInRegion(t *sim.Attempt, r *ports.Region) {
	if r == nil || r.RegionVersion != t.Header.Region {
		return
	}
	x := mvcc.Extent{Start: r.Range.Start, End: r.Range.End, EncodedRaw: t.Header.API == ports.API2}
	if !mvcc.InRegion(x, t.Request) {
		m.Fail(verdict.ValidRequests, "%s sends %s for keys that region %d does not hold", t.Client.Name(),
			t.Request.Verb().Command().Name, r.ID)
	}
}
