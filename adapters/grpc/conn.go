package grpc

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/tikvx/tikvx/adapters/dial"
	"github.com/tikvx/tikvx/ports"
)

// conn is the connection to one store: the queued calls, and the link on which they are sent, if there is one.
//
//	no link ──submit──▶ link ──error, silence, idle timeout──▶ no link
//	   any ──close──▶ closed
type conn struct {
	network *Network
	path

	mu sync.Mutex
	// work is signalled when something is queued, when queued calls may have got slots, and when the link has ended.
	work sync.Cond
	// urgent calls are sent before those in queue.
	urgent, queue []*call
	link          *link
	closed        bool
	// failures counts the links in a row that failed before the store answered. Until retryAt no new link is made, and
	// calls fail with reason.
	failures int
	retryAt  ports.Instant
	reason   ports.Cause
	// unbatched are the verbs that the next link sends as unary calls.
	unbatched [ports.Verbs]bool
	// score is the health score of the store that was reported last, 0 if none was; scoredAt is when.
	score    uint8
	scoredAt ports.Instant
	// used is the instant of the last request or answer.
	used ports.Instant
	// alarm is the instant of the earliest timer that is set, 0 if none is.
	alarm ports.Instant
	// listening measures silences and the limits of sent calls. The timer reads it while an answer is missing.
	listening dial.ListeningClock
}

// Bounds of the pause between two links when the first has failed.
const (
	minPause = 50 * time.Millisecond
	maxPause = time.Second
)

// submit queues a call. It returns false if the connection is closed; the caller must then look up the endpoint again.
func (c *conn) submit(cl *call, now ports.Instant) bool {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return false
	}
	if c.link == nil {
		if now < c.retryAt {
			cause := c.reason
			c.mu.Unlock()
			cl.fail(ports.EventUnsent, now, cause)
			return true
		}
		if !c.open(now) {
			c.mu.Unlock()
			return false
		}
	}
	if listened := c.listening.Read(now); c.link.silentSince == 0 {
		c.link.silentSince = listened
	}
	c.used, cl.limit = now, c.listening.Limit(cl.deadline)
	if cl.urgent {
		c.urgent = append(c.urgent, cl)
	} else {
		c.queue = append(c.queue, cl)
	}
	at := min(cl.deadline, now.Add(dial.ListenInterval))
	arm := c.setAlarm(at)
	c.work.Signal()
	c.mu.Unlock()
	if arm {
		c.network.clock.Arm(at, ports.Tok{}, c)
	}
	return true
}

// onSlotsFreed wakes the writer if calls are queued: it may have waited for a slot. The lock is held.
func (c *conn) onSlotsFreed() {
	if len(c.urgent)+len(c.queue) > 0 {
		c.work.Signal()
	}
}

// inFlight returns the number of calls without an answer. The lock is held.
func (c *conn) inFlight() int {
	n := len(c.urgent) + len(c.queue)
	if c.link != nil {
		n += c.link.slots.used + c.link.unary
	}
	return n
}

// open makes a link. It returns false after the network's Close. The lock is held.
func (c *conn) open(now ports.Instant) bool {
	l := newLink(c, now)
	if !c.network.start(l.run) {
		l.cancel()
		return false
	}
	c.link = l
	return true
}

// close ends the link and refuses all later calls.
func (c *conn) close(cause ports.Cause) {
	c.mu.Lock()
	c.closed = true
	failed := c.drop(cause)
	c.mu.Unlock()
	postFailures(failed, c.network.clock.Now(), cause)
}

// drop ends the link, if there is one, and returns the calls that fail: queued ones are Unsent, sent ones are Lost.
// Calls of a frame that is being sent are not among them: the writer ends them when gRPC has accepted or refused the
// frame. The lock is held.
func (c *conn) drop(cause ports.Cause) []failure {
	var failed []failure
	for _, list := range [][]*call{c.urgent, c.queue} {
		for _, cl := range list {
			failed = append(failed, failure{cl, ports.EventUnsent})
		}
	}
	clear(c.urgent)
	clear(c.queue)
	c.urgent, c.queue = c.urgent[:0], c.queue[:0]
	l := c.link
	if l == nil {
		return failed
	}
	c.link = nil
	l.ended, l.cause = true, cause
	l.cancel()
	l.slots.takeIf(func(cl *call) bool { return !l.isSending(cl) }, func(cl *call) {
		failed = append(failed, failure{cl, ports.EventLost})
	})
	c.work.Broadcast()
	return failed
}

// fail ends a link because of an error, unless it has ended already, and delays the next one.
func (c *conn) fail(l *link, cause ports.Cause) {
	now := c.network.clock.Now()
	c.mu.Lock()
	if c.link != l {
		c.mu.Unlock()
		return
	}
	c.pause(l, cause)
	c.unbatched = [ports.Verbs]bool{}
	if cause == unknownCommand {
		c.unbatched = l.possiblyUnknown()
	}
	failed := c.drop(cause)
	c.mu.Unlock()
	postFailures(failed, now, cause)
}

// pause sets the earliest instant of the next link, counted from the creation of the one that has failed. There is no
// pause if the store has answered on that link. The lock is held.
func (c *conn) pause(l *link, cause ports.Cause) {
	if l.served {
		c.failures = 0
		return
	}
	c.failures++
	limit := min(minPause<<min(c.failures, 10), maxPause)
	c.retryAt = l.createdAt.Add(limit/2 + rand.N(limit/2))
	c.reason = cause
}
