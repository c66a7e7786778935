package txn

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// ProbePeriod is how long a client sets [AcquireParams].Probe after one of its calls has removed an expired lock. A
// crashed client usually leaves many locks, and a store reports each one only when the request's lock wait is over.
const ProbePeriod = 10 * time.Second

// RemovedExpired reports whether the call has removed a lock whose TTL had expired; see [ProbePeriod].
func (a *Acquire) RemovedExpired() bool { return a.removedExpired }

// noteExpiry ends the call's probes, and records whether one of the locks that a batch has met is expired.
func (a *Acquire) noteExpiry(now ports.Instant, b *acquireBatch, locks []ports.Lock) {
	a.params.Probe = false
	b.metExpired = a.anyExpired(now, locks)
	if b.probing && b.metExpired {
		b.probing, b.noWait = false, true
	}
}

// anyExpired reports whether the TTL of one of the locks has expired, by the client's clock. Its transaction may still
// be alive, because heartbeats extend only the primary's TTL.
func (a *Acquire) anyExpired(now ports.Instant, locks []ports.Lock) bool {
	return slices.ContainsFunc(locks, func(l ports.Lock) bool {
		if len(l.Shared) > 0 {
			return a.anyExpired(now, l.Shared)
		}
		return ts.Until(l.StartTS, l.TTL, a.params.StartTS) <= now.Sub(a.params.Began)
	})
}
