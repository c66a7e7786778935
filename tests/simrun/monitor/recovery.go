package monitor

import (
	"bytes"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// Recovery limits how long calls to a region may fail once its leader is on a healthy store, regardless of their
// deadlines. It also limits the rate of region lookups in PD. It monitors a simulation with one client that makes calls
// sequentially.
type Recovery struct {
	verdict.Findings
	// Splits are the region boundaries in ascending order.
	Splits [][]byte
	// leaderHealthy is set while the region's leader is on a healthy store.
	leaderHealthy bool
	// failed counts consecutive failed calls under a healthy leader. since is the start of the first of them.
	failed int
	since  ports.Instant
	// slowCalls counts successful calls that took longer than slowCallTime.
	slowCalls int
	lookups   []ports.Instant
	// regions has the times of the PD lookups of each region.
	regions [][]ports.Instant
}

const (
	// Failing calls are a lapse only if they exceed both maxFailedCalls and maxFailureTime.
	maxFailedCalls = 3
	maxFailureTime = 2 * time.Second
	// slowCallTime is the latency above which a successful call counts as slow. Up to maxFailedCalls slow calls are
	// allowed: a store may be slow to serve an accepted request, so a call with a long deadline waits long for it.
	slowCallTime = 3 * time.Second
	// lookupWindow is the number of seconds over which region lookups are counted. One lookup per second is allowed, plus
	// lookupBurst for the first seconds, when the client's caches are cold.
	lookupWindow = 10
	lookupBurst  = 6
	// maxLookupsPerSec limits the lookups of one region within a second.
	maxLookupsPerSec = 3
)

// Led records whether the region's leader is on a healthy store. Call it before each call.
func (r *Recovery) Led(healthy bool) {
	if !healthy {
		r.failed = 0
	}
	r.leaderHealthy = healthy
}

// Ended records the result of a call. err is nil if the call succeeded.
func (r *Recovery) Ended(from, now ports.Instant, err error) {
	if r.leaderHealthy && err == nil && now.Sub(from) > slowCallTime {
		if r.slowCalls++; r.slowCalls > maxFailedCalls {
			r.Lapse(verdict.SlowRecovery,
				"at %v: %d calls were served late although a healthy store leads; the last took %v",
				time.Duration(now), r.slowCalls, now.Sub(from))
		}
	}
	if !r.leaderHealthy || err == nil {
		r.failed = 0
		return
	}
	if r.failed++; r.failed == 1 {
		r.since = from
	}
	if r.failed > maxFailedCalls && now.Sub(r.since) > maxFailureTime {
		r.Lapse(verdict.SlowRecovery,
			"at %v: %d calls in a row failed although a healthy store leads, since %v; the last: %v",
			time.Duration(now), r.failed, time.Duration(r.since), err)
	}
}

// Asked implements [sim.Monitor].
func (r *Recovery) Asked(c *sim.Client, q *ports.Query) {
	if q.Kind == ports.QueryStore || q.Kind == ports.QueryStores {
		return
	}
	r.countLookup(c.Now(), q.Key)
	r.lookups = append(r.lookups, c.Now())
	const most = lookupWindow + lookupBurst
	if n := len(r.lookups) - most; n >= 0 && c.Now().Sub(r.lookups[n]) < lookupWindow*time.Second {
		r.Lapse(verdict.RepeatedLookup, "at %v: %d questions about regions in %v",
			time.Duration(c.Now()), most, c.Now().Sub(r.lookups[n]))
	}
}

// countLookup records a region lookup, and a lapse if the region exceeds maxLookupsPerSec.
func (r *Recovery) countLookup(now ports.Instant, key []byte) {
	region := 0
	for region < len(r.Splits) && bytes.Compare(r.Splits[region], key) <= 0 {
		region++
	}
	for len(r.regions) <= region {
		r.regions = append(r.regions, nil)
	}
	asked := append(r.regions[region], now)
	r.regions[region] = asked
	if n := len(asked) - 1 - maxLookupsPerSec; n >= 0 && now.Sub(asked[n]) < time.Second {
		r.Lapse(verdict.RepeatedLookup, "at %v: %d questions about the region of %q in %v",
			time.Duration(now), maxLookupsPerSec+1, key, now.Sub(asked[n]))
	}
}

// Submitted implements [sim.Monitor].
func (*Recovery) Submitted(*sim.Attempt) {}

// Executed implements [sim.Monitor].
func (*Recovery) Executed(*ports.Header, ports.Request, ports.Reply) {}

// Answered implements [sim.Monitor].
func (*Recovery) Answered(*sim.Attempt, ports.Reply) {}

// Unanswered implements [sim.Monitor].
func (*Recovery) Unanswered(*sim.Attempt, ports.CauseKind) {}

// Probing implements [sim.Monitor].
func (*Recovery) Probing(*sim.Client, ports.Endpoint) {}

// Probed implements [sim.Monitor].
func (*Recovery) Probed(*sim.Client, ports.Endpoint, ports.CauseKind) {}
