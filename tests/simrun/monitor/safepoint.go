package monitor

import (
	"time"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// SafePointMoved checks a GC state after a change. Safe points must not decrease, and the GC safe point
// must not exceed the txn safe point. The null keyspace's GC safe point lets stores delete data, so it may advance only
// if no lock remains below it. A lock at the safe point commits above it. locks lists all locks in the cluster.
func (m *Invariants) SafePointMoved(now ports.GCState, locks []ports.Lock) {
	last := m.safePoints[now.Keyspace]
	m.safePoints[now.Keyspace] = now
	if now.TxnSafePoint < last.TxnSafePoint || now.GCSafePoint < last.GCSafePoint {
		m.Fail(verdict.SafePointOrder, "safe points of keyspace %d went back from %d and %d to %d and %d", now.Keyspace,
			last.TxnSafePoint, last.GCSafePoint, now.TxnSafePoint, now.GCSafePoint)
	}
	if now.GCSafePoint > now.TxnSafePoint {
		m.Fail(verdict.SafePointOrder, "GC safe point %d is beyond txn safe point %d", now.GCSafePoint, now.TxnSafePoint)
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
	if l.StartTS != 0 && l.StartTS < safePoint {
		m.Fail(verdict.SafePointOrder, "GC safe point %d passed a lock of %d", safePoint, l.StartTS)
	}
}

// Collectors holds the rules that clients must follow when they run GC.
type Collectors struct {
	// Wait is the minimum delay before the GC safe point may follow the txn safe point. Clients rely on a cached txn safe
	// point for this long.
	Wait time.Duration
	// Age is the minimum age of the GC safe point. Stores may still execute commits of younger transactions.
	Age time.Duration
}

// Collected declares that clients run GC under the given rules. By default the stores run GC themselves.
func (m *Invariants) Collected(by Collectors) { m.collectors = &by }

// safePointAdvance records when the txn safe point advanced to ts, in milliseconds of PD's clock.
type safePointAdvance struct {
	ts ports.Timestamp
	at int64
}

// checkGCDelay reports a GC safe point that advanced too early.
func (m *Invariants) checkGCDelay(last, now ports.GCState) {
	if m.collectors == nil || now.Keyspace != ports.NullKeyspace {
		return
	}
	at := max(m.allocated().Physical(), (time.Duration(m.now) + m.clockOffset).Milliseconds())
	if now.TxnSafePoint != last.TxnSafePoint {
		m.advances = append(m.advances, safePointAdvance{now.TxnSafePoint, at})
	}
	if now.GCSafePoint == last.GCSafePoint {
		return
	}
	for _, first := range m.advances {
		if waited := at - first.at; first.ts >= now.GCSafePoint && waited < m.collectors.Wait.Milliseconds() {
			m.Fail(verdict.GCNotice, "GC safe point %d follows the txn safe point after %d ms", now.GCSafePoint, waited)
		}
		if first.ts >= now.GCSafePoint {
			break
		}
	}
	if age := at - now.GCSafePoint.Physical(); age < m.collectors.Age.Milliseconds() {
		m.Fail(verdict.GCNotice, "GC safe point %d is %d ms old", now.GCSafePoint, age)
	}
}
