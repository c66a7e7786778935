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

// queued returns how long a read is expected to wait at a peer, 0 if that is within the threshold. Estimates that other
// calls got fall with the time that has passed since.
func (c *Call) queued(s *sm.Store, now ports.Instant, threshold time.Duration, i int) time.Duration {
	if own := c.at(i).queued; own > 0 || s == nil {
		return own
	}
	if wait := s.BusyUntil.Sub(now); wait > threshold {
		return min(wait, maxQueued)
	}
	return 0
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
