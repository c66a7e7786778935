package route

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// The store cache remembers how slow the client's recent writes were, so that locks get a longer TTL on slow stores.
// With the usual TTL every transaction would need heartbeats there, which the stores would have to write, too.

// writePeak is the highest recent latency of a write, with the time of its response. It is also the value of a fact.
type writePeak struct {
	latency time.Duration
	at      ports.Instant
}

const (
	// latenciesPerTTL lets a transaction wait for four writes in a row before its first heartbeat is due.
	latenciesPerTTL = 8
	// slowWrite is the latency from which the usual TTL of 3 s is too short.
	slowWrite = 3 * time.Second / latenciesPerTTL
	// maxSlowTTL limits how long the locks of a client that crashes on slow stores block others.
	maxSlowTTL = time.Minute
	// maxLockWait is the longest wait for another transaction that a lock request asks for.
	maxLockWait = time.Second
	// peakTime is how long a peak is remembered. After half of that time a lower latency replaces it.
	peakTime = 20 * time.Second
)

// SlowLockTTL returns the TTL that locks need because of slow writes, or 0.
func SlowLockTTL(env *sm.Env, now ports.Instant) time.Duration {
	peak := writePeakOf(env)
	if now.Sub(peak.at) >= peakTime {
		return 0
	}
	return min(latenciesPerTTL*peak.latency, maxSlowTTL)
}

func writePeakOf(env *sm.Env) writePeak {
	if v, ok := env.Stores.(*storeView); ok {
		return v.writePeak
	}
	return writePeak{}
}

func (p writePeak) replaces(old writePeak) bool {
	return p.latency > old.latency || p.at.Sub(old.at) >= peakTime/2
}

// reportWriteLatency reports the response to a transaction's write if it is slow for the usual TTL.
func (c *Call) reportWriteLatency(env *sm.Env, now ports.Instant, out *sm.Effects) {
	latency := now.Sub(c.sentAt)
	switch c.spec.Verb {
	case ports.VerbPrewrite, ports.VerbCommit, ports.VerbTxnHeartBeat:
	case ports.VerbPessimisticLock:
		latency -= maxLockWait
	default:
		return
	}
	if latency <= slowWrite {
		return
	}
	if peak := (writePeak{latency, now}); peak.replaces(writePeakOf(env)) {
		reportFact(ports.Fact{Kind: ports.FactValue, Value: &writePeak{latency, now}}, out)
	}
}

// onWritePeak records a latency that a call has reported.
func (t *StoreTable) onWritePeak(peak writePeak) {
	if peak.replaces(t.writePeak) {
		t.writePeak, t.changed = peak, true
	}
}
