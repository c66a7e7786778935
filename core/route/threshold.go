package route

import (
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// A store rejects a read with a busy threshold if the read would queue for longer than the threshold. The error carries
// the store's estimated wait, and replicas are tried in the order of their estimates. If a peer that rejected the read
// is still the best, it is retried immediately without the threshold. So each peer rejects the read at most once per
// round, and there is no backoff.

// exceedsThreshold is part of TiKV's error text for an exceeded busy threshold (tikv: src/read_pool.rs,
// check_busy_threshold).
const exceedsThreshold = "exceeds threshold"

// maxEstimatedWait caps a store's estimated wait, so that the store is tried again after this time at the latest.
const maxEstimatedWait = time.Minute

// busyThreshold returns the busy threshold of the next attempt, 0 if it has none.
func (c *Call) busyThreshold() time.Duration {
	if r := c.replicas(); r != nil && c.hasAlternatives && c.stateOf(c.target).estimatedWait == 0 {
		return r.BusyThreshold
	}
	return 0
}

// expectedDelay returns how long a read is expected to wait at peer i. A wait within the busy threshold counts as 0.
// Estimates from other calls decrease as time passes. A silent peer or slow store counts as at least one attempt
// timeout. A peer behind a proxy, and a leader that the policy does not select, rank just after peers without delay.
func (c *Call) expectedDelay(s *sm.Store, now ports.Instant, i int, selected bool) time.Duration {
	wait := c.stateOf(i).estimatedWait
	if wait == 0 && s != nil && s.BusyUntil.Sub(now) > c.spec.Attributes.Replicas.BusyThreshold {
		wait = min(s.BusyUntil.Sub(now), maxEstimatedWait)
	}
	switch {
	case silent(c.region, i, now) || s != nil && s.SlowUntil > now:
		return max(wait, replicaTime)
	case !selected || s != nil && forwarded(s):
		return max(wait, time.Millisecond)
	}
	return wait
}

// overdue reports whether the attempt has outlasted its store's estimated wait, if any, while the client process was
// running.
func (c *Call) overdue(now ports.Instant) bool {
	return now.Sub(c.sentAt) >= c.stateOf(c.target).estimatedWait && !c.processPaused(now)
}

// overThreshold reports whether a region error rejects a read for exceeding its busy threshold.
func overThreshold(f *ports.RegionFault) bool {
	return f.Kind == ports.FaultServerIsBusy && f.Wait > 0 && strings.Contains(f.Text, exceedsThreshold)
}

// onOverThreshold records the store's estimated wait. The attempt does not count against the peer, which never saw the
// request.
func (c *Call) onOverThreshold(env *sm.Env, now ports.Instant, f *ports.RegionFault, out *sm.Effects) {
	wait := min(f.Wait, maxEstimatedWait)
	c.record(f.Kind, ports.Cause{Text: f.Text})
	c.editState(c.target).estimatedWait = wait
	reportFact(ports.Fact{Kind: ports.FactStoreBusy, Store: c.endpoint.Store, Wait: wait}, out)
	if c.header.BusyThreshold == 0 {
		// TiKV applies the threshold of the first get in a batch to all gets in it (src/storage/mod.rs: batch_get_command).
		c.backOff(env, now, backoff.StaleCommand, 0, out)
		return
	}
	c.route(env, now, out)
}
