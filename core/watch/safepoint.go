package watch

import (
	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// safePointCheck compares the checkpoints of finished scans with the GC safe point, because the stores scan without
// checking it. It always requests the safe point from PD, because client-go's GC on PD 8.5 publishes no safe point that
// could be cached.
type safePointCheck struct {
	check gc.Check
	// checking is the checkpoint that check compares. queued is the lowest checkpoint of the scans that have ended since
	// that check began. Each is noLimit if there is none.
	checking, queued ports.Timestamp
}

func (c *safePointCheck) add(checkpoint ports.Timestamp) { c.queued = min(c.queued, checkpoint) }

// limit returns the lowest checkpoint that has not passed its check, or noLimit.
func (c *safePointCheck) limit() ports.Timestamp { return min(c.checking, c.queued) }

func (c *safePointCheck) step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Enter(hopSafePoint)
	c.check.Step(env, ev, out)
	env.Leave()
}

// checkSafePoint handles the result of a finished check, and starts the next one.
func (w *Watch) checkSafePoint(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c := &w.safePoint
	for c.check.Done() && c.limit() != noLimit {
		switch f := c.check.Failure(); {
		case f.Code == sm.FailDeadline, w.allowRetry(now, f.Cause):
			w.notify(Notice{Kind: NoticeUnavailable, Failure: &f})
			c.add(c.checking)
		case f.Failed():
			w.fail(f)
			return
		}
		*c = safePointCheck{checking: c.queued, queued: noLimit}
		if c.checking != noLimit {
			env.Enter(hopSafePoint)
			c.check.StartAnew(env, c.checking, now.Add(stepTimeout), out)
			env.Leave()
		}
	}
}
