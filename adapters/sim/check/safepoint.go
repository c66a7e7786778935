package check

import "github.com/tikvx/tikvx/ports"

// SafePointMoved checks a GC state after a change (22). Safe points must not decrease, and the GC safe point must not
// exceed the txn safe point. When the null keyspace's GC safe point advances, which lets stores delete data, no lock at
// or below it may remain. locks lists all locks in the cluster.
func (m *Invariants) SafePointMoved(now ports.GCState, locks []ports.Lock) {
	last := m.safePoints[now.Keyspace]
	m.safePoints[now.Keyspace] = now
	if now.TxnSafePoint < last.TxnSafePoint || now.GCSafePoint < last.GCSafePoint {
		m.report("safe points of keyspace %d went back from %d and %d to %d and %d", now.Keyspace, last.TxnSafePoint,
			last.GCSafePoint, now.TxnSafePoint, now.GCSafePoint)
	}
	if now.GCSafePoint > now.TxnSafePoint {
		m.report("GC safe point %d is beyond txn safe point %d", now.GCSafePoint, now.TxnSafePoint)
	}
	m.checkGCDelay(last, now)
	if now.GCSafePoint == last.GCSafePoint || now.Keyspace != ports.NullKeyspace {
		return
	}
	for i := range locks {
		m.checkLeftoverLock(&locks[i], now.GCSafePoint)
		for j := range locks[i].Shared {
			m.checkLeftoverLock(&locks[i].Shared[j], now.GCSafePoint)
		}
	}
}

// checkLeftoverLock reports a lock that GC should have resolved.
func (m *Invariants) checkLeftoverLock(l *ports.Lock, safePoint ports.Timestamp) {
	if l.StartTS != 0 && l.StartTS <= safePoint {
		m.report("GC safe point %d passed a lock of %d", safePoint, l.StartTS)
	}
}
