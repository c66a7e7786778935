package lock

import (
	"cmp"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// The recovery of an async commit whose client has crashed takes one request for each of its regions, and many calls
// and batches can meet its locks at once. A [statusCheck] therefore claims the transaction at the [Cache] before it
// checks the secondaries. The client's other checks wait for the outcome, and repeat their claim meanwhile:
//
//	none ──claim──▶ held ──released, or expired──▶ free ──claim──▶ held
//	  ▲              │                              │
//	  └──────────────┴──the recovery has ended──────┘
//
// A claim only saves requests. Any number of checks may run at once, as they do in different clients. Each priority has
// its own claim, because the requests of a lower priority may be far back in a store's queue.

// claimRequest is the value of a lookup that claims a transaction. The cache responds when the sender has the claim or
// the recovery has ended, unless the lookup's deadline has passed by then.
type claimRequest struct {
	startTS  ports.Timestamp
	priority ports.Priority
	// callerDeadline is the time at which the check would have to stop.
	callerDeadline ports.Instant
}

// claimRelease is the value of the fact that a check which had the claim has ended.
type claimRelease struct {
	startTS  ports.Timestamp
	priority ports.Priority
	// final means that no check needs to take over, and ends the wait of all.
	final bool
}

const (
	// claimTTL limits the wait for a check that does not end, for example because one of its requests is lost. A claim
	// that expires doubles the next one's TTL, up to maxClaimTTL, because more checks would only add load to slow stores.
	claimTTL    = time.Second
	maxClaimTTL = 4 * time.Second
)

// claim is the state of one transaction's recovery by the checks of one priority.
type claim struct {
	startTS  ports.Timestamp
	priority ports.Priority
	// The latest claim has lasted ttl at expiry, unless it is released.
	ttl      time.Duration
	expiry   ports.Instant
	released bool
	// waiters are the lookups that wait for the outcome, oldest first.
	waiters []claimWaiter
}

type claimWaiter struct {
	ports.Waiter
	// deadline is that of the lookup.
	deadline, callerDeadline ports.Instant
}

// claimList holds the claims in the order of their start_ts and priority.
type claimList []claim

func (l claimList) find(startTS ports.Timestamp, priority ports.Priority) (int, bool) {
	return slices.BinarySearchFunc(l, startTS, func(c claim, s ports.Timestamp) int {
		return cmp.Or(cmp.Compare(c.startTS, s), cmp.Compare(c.priority, priority))
	})
}

// request grants the claim of a transaction whose outcome is not cached, or lets the lookup wait. A free claim is kept
// for the check that has the most time, or callers with short deadlines could pass it on among themselves for ever.
func (l *claimList) request(now ports.Instant, r *claimRequest, ask *ports.Ask, out *sm.Effects) {
	i, found := l.find(r.startTS, r.priority)
	if !found {
		*l = slices.Insert(*l, i, claim{startTS: r.startTS, priority: r.priority, ttl: claimTTL, released: true})
	}
	c := &(*l)[i]
	for len(c.waiters) > 0 && c.waiters[0].deadline <= now {
		c.waiters = c.waiters[1:]
	}
	hasMoreTime := func(w claimWaiter) bool { return w.deadline > now && w.callerDeadline > r.callerDeadline }
	if !c.released && now < c.expiry || slices.ContainsFunc(c.waiters, hasMoreTime) {
		c.waiters = append(c.waiters, claimWaiter{ask.Waiter, ask.Deadline, r.callerDeadline})
		return
	}
	if !c.released {
		c.ttl = min(2*c.ttl, maxClaimTTL)
	}
	c.expiry, c.released = now.Add(c.ttl), false
	out.Tell(ask.Waiter, ports.Cause{})
}

// release frees a transaction's claim for the next request.
func (l claimList) release(startTS ports.Timestamp, priority ports.Priority) {
	if i, found := l.find(startTS, priority); found {
		l[i].released = true
	}
}

// finish removes the claims of a transaction whose recovery has ended, and notifies their waiters.
func (l *claimList) finish(startTS ports.Timestamp, out *sm.Effects) {
	i, _ := l.find(startTS, 0)
	for i < len(*l) && (*l)[i].startTS == startTS {
		for _, w := range (*l)[i].waiters {
			out.Tell(w.Waiter, ports.Cause{})
		}
		*l = slices.Delete(*l, i, i+1)
	}
}

// sweep removes the claims that no check has requested since they expired.
func (l *claimList) sweep(now ports.Instant) {
	*l = slices.DeleteFunc(*l, func(c claim) bool { return now.Sub(c.expiry) > maxClaimTTL })
}

func (l claimList) clone() claimList {
	l = slices.Clone(l)
	for i := range l {
		l[i].waiters = slices.Clone(l[i].waiters)
	}
	return l
}

func (l claimList) fingerprint(h *sm.Hash) {
	h.Int(len(l))
	for _, c := range l {
		h.TS(c.startTS)
		h.Uint(uint64(c.priority))
		h.Uint(uint64(c.ttl))
		h.Instant(c.expiry)
		h.Bool(c.released)
		h.Int(len(c.waiters))
		for _, w := range c.waiters {
			h.Waiter(w.Waiter)
			h.Instant(w.deadline)
			h.Instant(w.callerDeadline)
		}
	}
}
