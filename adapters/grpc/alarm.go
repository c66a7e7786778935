package grpc

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// minCheckInterval is the least time between two checks of a connection.
const minCheckInterval = 5 * time.Millisecond

// setAlarm reports whether a timer must be set for an instant because none is set for an earlier one, and records it.
// The lock is held; the caller sets the timer after it has released the lock.
func (c *conn) setAlarm(at ports.Instant) bool {
	if c.alarm != 0 && c.alarm <= at {
		return false
	}
	c.alarm = at
	return true
}

// Post implements [ports.Sink] for the connection's timer: it checks deadlines, silence and idleness.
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
	failed, next := c.expire(now)
	silent, due := c.checkSilence(now)
	if c.isIdle(now) {
		c.drop(ports.Cause{})
	}
	next = max(min(next, due), now.Add(minCheckInterval))
	arm := next < ports.Never && c.setAlarm(next)
	c.mu.Unlock()
	postFailures(failed, now, deadlinePassed)
	if arm {
		c.network.clock.Arm(next, ports.Tok{}, c)
	}
	if silent != nil {
		c.network.start(func() { c.probe(silent) })
	}
}

// expire removes the calls whose deadlines have passed, and returns the earliest deadline of the others. After a pause
// of the process, sent calls stay until their answers could be read. The lock is held.
func (c *conn) expire(now ports.Instant) (failed []failure, next ports.Instant) {
	next = ports.Never
	late := func(cl *call) bool {
		if cl.deadline <= now {
			return true
		}
		next = min(next, cl.deadline)
		return false
	}
	for _, queue := range []*[]*call{&c.urgent, &c.queue} {
		*queue = slices.DeleteFunc(*queue, func(cl *call) bool {
			if !late(cl) {
				return false
			}
			failed = append(failed, failure{cl, ports.EventUnsent})
			return true
		})
	}
	unanswered := func(cl *call) bool {
		left := c.listening.Left(&cl.limit)
		if left > 0 {
			next = min(next, now.Add(left))
		}
		return left == 0
	}
	if c.link != nil {
		c.link.slots.takeIf(unanswered, func(cl *call) { failed = append(failed, failure{cl, ports.EventLost}) })
		c.onSlotsFreed()
	}
	return failed, next
}

// isIdle reports whether the link has been unused for the idle timeout, and owes no answer, however long ago its caller
// has left. The lock is held.
func (c *conn) isIdle(now ports.Instant) bool {
	return c.link != nil && c.inFlight() == 0 && c.link.silentSince == 0 && now >= c.used.Add(c.network.idle)
}
