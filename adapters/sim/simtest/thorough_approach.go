package simtest

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// A task checks its lock, and then writes, both under a deadline that is shorter than the lock's TTL. No pause between
// the two calls reaches the lock's expiry before the deadline, so the deadline masks that expiry. A real task can begin
// when the lock has nearly expired. A search that has met a masked expiry therefore makes a further pass, in which a
// pause can approach an expiry: it ends shortly before it. The rest of the way counts as part of the same pause.
//
// The default timeout of an Update is known in advance, so each pass approaches the expiries that it would mask.

// approachMargin is the time that such a pause leaves until the expiry.
const approachMargin = clockResolution

// expiry is the end of a TTL, a deadline or a lease.
type expiry struct {
	at ports.Instant
	of timerID
}

// timerID identifies the TTL of a raw key, the deadline of a task, a lease, or the expiry of a record.
type timerID struct {
	key   string
	task  *actor
	lease *heldLease
	// end tells successive TTLs and deadlines apart.
	end int64
}

// leaseExpiries returns when the leases' records expire without renewals.
func (s *stepper) leaseExpiries() (ends []expiry) {
	for _, l := range s.leases {
		if left := l.timesLeft(); len(left) > 0 {
			ends = append(ends, expiry{s.w.sched.now().Add(left[0]), timerID{lease: l}})
		}
	}
	return ends
}

// noteMasked records whether an expiry is masked by a younger one. A lease masks nothing, since it is renewed.
func (s *stepper) noteMasked(ends []expiry) {
	p := &s.pauses
	if p.ranks == nil {
		p.ranks = map[timerID]int{}
	}
	rank := len(p.ranks) + 1
	for _, e := range ends {
		if p.ranks[e.of] == 0 {
			p.ranks[e.of] = rank
		}
	}
	last := s.w.sched.now().Add(s.reach())
	for _, e := range ends {
		masks := func(other expiry) bool {
			return other.of.lease == nil && p.ranks[other.of] > p.ranks[e.of] && other.at < e.at.Add(approachMargin)
		}
		if e.at <= last && slices.ContainsFunc(ends, masks) {
			s.w.search.triggers |= onMaskedExpiry
		}
	}
}

// approachMoves returns a pause until shortly before each expiry up to last that may become masked.
func (s *stepper) approachMoves(last ports.Instant) (moves []func()) {
	ends := append(s.expiries(), s.leaseExpiries()...)
	s.noteMasked(ends)
	for _, e := range slices.CompactFunc(ends, expiry.coincides) {
		switch left := e.at.Sub(s.w.sched.now()); {
		case s.pauses.idle, e.at > last, left <= 2*approachMargin:
		case s.w.mode.approaches:
			moves = append(moves, func() { s.approach(e, nil) })
		case left > maxDelay:
			for _, a := range s.members {
				if a.beginsUpdate() {
					moves = append(moves, func() { s.approach(e, a) })
				}
			}
		}
	}
	return moves
}

// beginsUpdate reports whether the task's next step starts the default timeout of an Update.
func (a *actor) beginsUpdate() bool {
	c := a.call
	return a.pace.held() && c != nil && c.kind == updateCall && !c.ended && c.timeout == 0 && c.deadline.IsZero()
}

// coincides reports whether the same pause leads to both expiries.
func (e expiry) coincides(other expiry) bool { return e.at == other.at && e.of.lease == other.of.lease }

// approach pauses until shortly before an expiry. If next is not nil, that task takes the next step.
func (s *stepper) approach(e expiry, next *actor) {
	s.pauses.next = next
	if l := e.of.lease; l != nil {
		l.pause()
	}
	s.pause(e.at.Add(-approachMargin), nil)
	s.pauses.approached = e.at.Add(quietTime) // the expiry of a lease is rounded to milliseconds
}

// stepAfterApproach releases the task for which the last move has approached an expiry, if there is one.
func (s *stepper) stepAfterApproach() (released bool) {
	a := s.pauses.next
	s.pauses.next = nil
	if a == nil || !a.pace.held() {
		return false
	}
	s.release(a)
	return true
}

// finishApproach is the pause from an approach to its expiry, which Bounds.Expiries has already counted.
func (s *stepper) finishApproach(until ports.Instant, leases []*heldLease) {
	s.pauses.count--
	s.pause(until, leases)
}
