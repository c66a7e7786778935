package route

import (
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// A read with a busy threshold lets a store refuse it when it would wait there for longer. The refusal has the store's
// estimate, and replicas are asked in the order of their estimates. A peer that has refused and is still the best is
// asked again at once, without the threshold. So each peer refuses once in a round at most, and no pause is made.

// exceedsThreshold is part of TiKV's reason for such a refusal (tikv: src/read_pool.rs, check_busy_threshold).
const exceedsThreshold = "exceeds threshold"

// maxQueued bounds the estimates: a store is asked again after this time, whatever it has said.
const maxQueued = time.Minute

// threshold returns the busy threshold of the next attempt, 0 if it has none.
func (c *Call) threshold() time.Duration {
	if r := c.replicas(); r != nil && c.spare && c.at(c.target).queued == 0 {
		return r.BusyThreshold
	}
	return 0
}

// delay returns how long a read is expected to wait at a peer; a queue within the threshold does not count. Estimates
// that other calls got fall with the time that has passed since. A peer that may not answer costs the time of an
// attempt. One behind a proxy, and a leader that the policy does not name, come just after those without a delay.
func (c *Call) delay(s *sm.Store, now ports.Instant, i int, named bool) time.Duration {
	wait := c.at(i).queued
	if wait == 0 && s != nil && s.BusyUntil.Sub(now) > c.spec.Attributes.Replicas.BusyThreshold {
		wait = min(s.BusyUntil.Sub(now), maxQueued)
	}
	switch {
	case silent(c.region, i, now) || s != nil && s.SlowUntil > now:
		return max(wait, replicaTime)
	case !named || s != nil && forwarded(s):
		return max(wait, time.Millisecond)
	}
	return wait
}

// overdue reports whether the attempt has had the time that its store has estimated, if there is an estimate, and the
// client could have received the response.
func (c *Call) overdue(now ports.Instant) bool {
	return now.Sub(c.sentAt) >= c.at(c.target).queued && !c.processPaused(now)
}

// overThreshold reports whether a store has refused a read because of a busy threshold.
func overThreshold(f *ports.RegionFault) bool {
	return f.Kind == ports.FaultServerIsBusy && f.Wait > 0 && strings.Contains(f.Text, exceedsThreshold)
}

// onOverThreshold notes the estimate of a store. The attempt does not count against the peer, which has not looked at
// the request.
func (c *Call) onOverThreshold(env *sm.Env, now ports.Instant, f *ports.RegionFault, out *sm.Effects) {
	wait := min(f.Wait, maxQueued)
	c.record(f.Kind, ports.Cause{Text: f.Text})
	c.try(c.target).queued = wait
	learn(ports.Fact{Kind: ports.FactStoreBusy, Store: c.to.Store, Wait: wait}, out)
	if c.header.BusyThreshold == 0 {
		// TiKV applies the threshold of the first get in a frame to all of them (src/storage/mod.rs: batch_get_command).
		c.pause(env, now, backoff.StaleCommand, 0, out)
		return
	}
	c.route(env, now, out)
}
