package run

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// SafePointMoved implements [sim.SafePointMonitor].
func (o *observer) SafePointMoved(state ports.GCState) {
	if state.Keyspace == ports.NullKeyspace && state.GCSafePoint > o.gcSafePoint {
		o.gcSafePoint = state.GCSafePoint
		o.archive.keep(o.gcSafePoint)
		o.markIf(MarkCollected, true)
	}
	locks := o.world.Locks()
	o.markIf(MarkCollectedLock, slices.ContainsFunc(locks, func(l ports.Lock) bool {
		return l.StartTS != 0 && l.StartTS < state.TxnSafePoint
	}))
	o.invariants.SafePointMoved(state, locks)
}
