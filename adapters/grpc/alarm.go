package grpc

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// minCheckInterval is the minimum time between two timer checks of a connection.
const minCheckInterval = 5 * time.Millisecond

// setAlarm records at as the time of the next check and returns true, unless a timer is already set for that time or
// earlier. c.mu must be held. On true, the caller arms the timer after releasing c.mu.
func (c *conn) setAlarm(at ports.Instant) bool {
	if c.alarm != 0 && c.alarm <= at {
		return false
	}
	c.alarm = at
	return true
}

// Post implements [ports.Sink] for the connection's timer. It checks call deadlines, stream liveness and the idle
// timeout.
func (c *conn) Post(ev ports.Event) {
	now := ev.Now
	c.mu.Lock()
	if c.alarm <= now {
		c.alarm = 0
	}
	if c.closed {
		c.mu.Unlock()
		return
	}
	c.listening.Read(now)
	cause := c.link.explainUpload(deadlinePassed, now)
	failed, next := c.expire(now)
	silent, due := c.checkSilence(now)
	if c.isIdle(now) {
		c.drop(ports.Cause{})
	}
	next = max(min(next, due), now.Add(minCheckInterval))
	arm := next < ports.Never && c.setAlarm(next)
	c.mu.Unlock()
	postFailures(failed, now, cause)
	if arm {
		c.network.clock.Arm(next, ports.Tok{}, c)
	}
	if silent != nil {
		c.network.start(func() { c.probe(silent) })
	}
}

// expire removes the calls whose deadlines have passed, and returns the earliest remaining deadline. After a process
// pause, sent calls get extra time so that responses waiting in the socket can be read. c.mu must be held.
func (c *conn) expire(now ports.Instant) (failed []failure, next ports.Instant) {
	next = ports.Never
	deadlineReached := func(cl *call) bool {
		if cl.deadline <= now {
			return true
		}
		next = min(next, cl.deadline)
		return false
	}
	for _, queue := range []*[]*call{&c.urgent, &c.queue} {
		*queue = slices.DeleteFunc(*queue, func(cl *call) bool {
			if !deadlineReached(cl) {
				return false
			}
			failed = append(failed, failure{cl, ports.EventUnsent})
			return true
		})
	}
	limitExpired := func(cl *call) bool {
		left := c.listening.Left(&cl.limit)
		if left > 0 {
			next = min(next, now.Add(left))
		}
		return left == 0
	}
	if c.link != nil {
		c.link.slots.takeIf(limitExpired, func(cl *call) { failed = append(failed, failure{cl, ports.EventLost}) })
		c.onSlotsFreed()
	}
	return failed, next
}

// isIdle reports whether the link has been unused for the idle timeout. A link that has been silent since a request was
// submitted is not idle, even if that call has expired. c.mu must be held.
func (c *conn) isIdle(now ports.Instant) bool {
	return c.link != nil && c.inFlight() == 0 && c.link.silentSince == 0 && now >= c.lastUsed.Add(c.network.idleTimeout)
}
