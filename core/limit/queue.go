package limit

import (
	"container/heap"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// queue orders the claims that wait in one lane of a store.
//
// Claims keep their order until one of them runs out of time. That proves that the queue is too long for deadlines
// like its own. In the order of arrival, each such request would now be sent at its last moment, and many would come
// too late. So for a while they yield to newer ones once they have waited for a small share of their time. Claims
// with much longer deadlines keep their place.
type queue struct {
	claimHeap
	// behind describes, for each rank, the claims that have recently run out of time.
	behind [ranks]struct {
		budget time.Duration
		until  ports.Instant
	}
	// granted is the claim that was last granted after a wait.
	granted SlotClaim
	shed    uint64
}

// yieldShare divides a claim's time into the wait after which it yields. Every request of a transaction waits that long
// behind the new claims, and then in the store, so the share is much smaller than the store's ([budgetShare]).
const yieldShare = 32

// next returns the claim to grant, or nil. latency is how long the store currently takes.
func (q *queue) next(now ports.Instant, latency time.Duration) *Ticket {
	for {
		switch c := q.first(); {
		case c == nil:
			return nil
		case !c.hasTime(now, latency*time.Duration(1+c.FollowUps)):
			q.remove(c)
			c.shed = true
			q.fallBehind(now, c)
		case q.mustYield(now, c):
			c.yielded = true
			heap.Fix(q, 0)
		default:
			return c
		}
	}
}

func (q *queue) mustYield(now ports.Instant, c *Ticket) bool {
	b := &q.behind[c.rank()]
	return now < b.until && !c.yielded && !c.Continues && !sameBatch(c.SlotClaim, q.granted) &&
		c.Until != 0 && c.budget()/2 < b.budget && now.Sub(c.Since) > c.budget()/yieldShare
}

// sameBatch reports whether two claims are parts of one batch, which differ only in their regions.
func sameBatch(a, b SlotClaim) bool {
	a.Region = b.Region
	return a == b
}

// fallBehind records that a claim has run out of time.
func (q *queue) fallBehind(now ports.Instant, c *Ticket) {
	if b := &q.behind[c.rank()]; now >= b.until || c.budget() > b.budget*3/4 {
		b.budget, b.until = c.budget(), now.Add(c.budget())
	}
}

// leave removes a claim that was not granted.
func (q *queue) leave(now ports.Instant, c *Ticket) {
	if !c.shed {
		q.remove(c)
	}
	// A context may end slightly before the deadline that was derived from it.
	if !c.hasTime(now, time.Millisecond) {
		q.shed++
		q.fallBehind(now, c)
	}
	c.shed = false
}
