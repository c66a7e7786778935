package route

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// The cache marks the entries whose leaders may be new, and lets the atomic raw writes of a region share one leader
// check; see call_atomic.go.

// newLeaderTime is how long an entry stays marked without a leader check. A leader needs one Raft round trip to serve
// snapshots. During an election, the errors of the check renew the mark.
const newLeaderTime = time.Second

type (
	// leaderChanged is the fact that a region's leader may be new, and leaderChecked that it has served a read since.
	leaderChanged struct{}
	leaderChecked struct{}
	// checkRequest is the lookup of a write that needs a leader check. It succeeds when a check of the region is served.
	// It fails at once with [ports.CauseNotFound] if none is in flight: the sender then makes the check. After its
	// deadline it may get no response.
	checkRequest struct{ region ports.RegionID }
	// checkRelease withdraws the sender's checkRequest. It is a lookup because a fact does not identify its sender, and it
	// gets no response.
	checkRelease struct{ region ports.RegionID }
)

// pendingCheck is a leader check that owner makes. It counts as lost at expiry.
type pendingCheck struct {
	region  ports.RegionID
	owner   ports.Waiter
	expiry  ports.Instant
	waiters []checkWaiter
}

type checkWaiter struct {
	ports.Waiter
	deadline ports.Instant
}

// pendingChecks has at most one check for each region.
type pendingChecks []pendingCheck

func (l pendingChecks) find(id ports.RegionID) int {
	return slices.IndexFunc(l, func(c pendingCheck) bool { return c.region == id })
}

// request lets a lookup wait for the check in flight, or tells its sender to make one.
func (l *pendingChecks) request(now ports.Instant, id ports.RegionID, ask *ports.Ask, out *sm.Effects) {
	l.prune(now)
	i := l.find(id)
	if i < 0 {
		i, *l = len(*l), append(*l, pendingCheck{region: id})
	}
	c := &(*l)[i]
	if now < c.expiry {
		c.waiters = append(c.waiters, checkWaiter{ask.Waiter, ask.Deadline})
		return
	}
	c.assign(ask.Waiter, ask.Deadline, out)
}

// assign tells a call to make the check.
func (c *pendingCheck) assign(to ports.Waiter, expiry ports.Instant, out *sm.Effects) {
	c.owner, c.expiry = to, expiry
	out.Tell(to, ports.Cause{Kind: ports.CauseNotFound})
}

// release removes a call from a region's check. If that call was to make the check, the oldest waiter makes it.
func (l *pendingChecks) release(now ports.Instant, id ports.RegionID, from ports.Waiter, out *sm.Effects) {
	i := l.find(id)
	if i < 0 {
		return
	}
	c := &(*l)[i]
	isSender := func(w ports.Waiter) bool { return w.Op == from.Op && w.Tok.Addr == from.Tok.Addr }
	c.waiters = slices.DeleteFunc(c.waiters, func(w checkWaiter) bool { return isSender(w.Waiter) || w.deadline <= now })
	switch {
	case !isSender(c.owner):
	case len(c.waiters) == 0:
		*l = slices.Delete(*l, i, i+1)
	default:
		c.assign(c.waiters[0].Waiter, now.Add(checkWait), out)
		c.waiters = c.waiters[1:]
	}
}

// prune drops the oldest waiters whose deadlines have passed, and the lost checks without waiters.
func (l *pendingChecks) prune(now ports.Instant) {
	for i := range *l {
		for c := &(*l)[i]; len(c.waiters) > 0 && c.waiters[0].deadline <= now; {
			c.waiters = c.waiters[1:]
		}
	}
	*l = slices.DeleteFunc(*l, func(c pendingCheck) bool { return c.expiry <= now && len(c.waiters) == 0 })
}

// finish releases the waiters of a region whose check was served.
func (l *pendingChecks) finish(id ports.RegionID, out *sm.Effects) {
	if i := l.find(id); i >= 0 {
		for _, w := range (*l)[i].waiters {
			out.Tell(w.Waiter, ports.Cause{})
		}
		*l = slices.Delete(*l, i, i+1)
	}
}

func (l pendingChecks) clone() pendingChecks {
	l = slices.Clone(l)
	for i := range l {
		l[i].waiters = slices.Clone(l[i].waiters)
	}
	return l
}

func (l pendingChecks) fingerprint(h *sm.Hash) {
	h.Int(len(l))
	for _, c := range l {
		h.Uint(uint64(c.region))
		h.Waiter(c.owner)
		h.Instant(c.expiry)
		h.Int(len(c.waiters))
		for _, w := range c.waiters {
			h.Waiter(w.Waiter)
			h.Instant(w.deadline)
		}
	}
}

// markNewLeader sets the [sm.Region].NewLeaderUntil of the entry that a fact refers to. 0 removes the mark.
func (t *RegionTable) markNewLeader(f *ports.Fact, until ports.Instant) {
	if at, old := t.entry(f); old != nil && old.NewLeaderUntil != until {
		r := *old
		r.NewLeaderUntil = until
		t.index.replace(at, &r)
		t.changed = true
	}
}
