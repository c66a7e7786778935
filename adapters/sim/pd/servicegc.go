package pd

import (
	"github.com/tikvx/tikvx/ports"
)

// The rules of this file are those of PD v8.5.7 (pkg/gc/safepoint.go, pkg/storage/endpoint/gc_safe_point.go), and of
// the same calls on a PD with GC states (pkg/gc/gc_state_manager.go). Both keep their data in the same keys of etcd:
// service safe points are the barriers of the null keyspace, and the saved safe point is its txn safe point.

// serviceGC is the state of garbage collection that GC states do not have.
type serviceGC struct {
	// noStates: PD has no GC states.
	noStates bool
	// worker is the service safe point gc_worker.
	worker ports.Timestamp
	// revised: a PD with GC states has changed one.
	revised bool
	// cached is the txn safe point in the cache of a PD with GC states, if caches is set. A write to etcd bypasses it.
	cached ports.Timestamp
	caches bool
	// minStartTS is what a TiDB has reported, 0 for nothing.
	minStartTS ports.Timestamp
}

// SetGCStates makes PD one with or without GC states.
func (d *Driver) SetGCStates(present bool) { d.old.noStates, d.old.caches = !present, false }

// Revised reports whether a PD with GC states has changed one.
func (d *Driver) Revised() bool { return d.old.revised }

// SetMinStartTS sets what a TiDB reports of its oldest transaction.
func (d *Driver) SetMinStartTS(ts ports.Timestamp) { d.old.minStartTS = ts }
