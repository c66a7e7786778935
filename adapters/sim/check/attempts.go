package check

import (
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// attempts finds out whether an attempt that is under way is the last one of its routed call. Most attempts end soon
// and are never asked about, so that only those go to a map which outlast a short ring. The zero value is ready.
type attempts struct {
	// ring has the newest submissions, the last one before next.
	ring [ringSize]submission
	next uint
	// places are where submissions lie in the ring, each until another one has its hash. They save most searches.
	places [1 << placeBits]uint8
	// slow is when calls have sent their last attempt before those of the ring, if that is still under way.
	slow map[sim.Caller]ports.Instant
}

type submission struct {
	sent   ports.Instant
	open   bool
	caller sim.Caller
}

const (
	ringSize  = 32
	placeBits = 8
)

// place returns the entry of places for an attempt.
func (a *attempts) place(t *sim.Attempt) *uint8 {
	const spread = 0x9e3779b97f4a7c15
	return &a.places[(uint64(t.Sent)+uint64(t.Caller.Addr))*spread>>(64-placeBits)]
}

// underWay reports whether the submission is that of an attempt, and not over.
func (s *submission) underWay(t *sim.Attempt) bool {
	return s.sent == t.Sent && s.open && s.caller == t.Caller
}

// begin notes a submission.
func (a *attempts) begin(t *sim.Attempt) {
	s := &a.ring[a.next%ringSize]
	switch {
	case s.open && a.slow == nil:
		a.slow = map[sim.Caller]ports.Instant{s.caller: s.sent}
	case s.open:
		a.slow[s.caller] = s.sent
	case len(a.slow) > 0:
		delete(a.slow, s.caller)
	}
	s.sent, s.open, s.caller = t.Sent, true, t.Caller
	*a.place(t) = uint8(a.next % ringSize)
	a.next++
}

// newest returns the i-th submission from the end of the ring, nil if there is none or it was before an attempt.
func (a *attempts) newest(i uint, t *sim.Attempt) *submission {
	if s := &a.ring[(a.next-1-i)%ringSize]; i < min(a.next, ringSize) && s.sent >= t.Sent {
		return s
	}
	return nil
}

// end notes that an attempt is over.
func (a *attempts) end(t *sim.Attempt) {
	if s := &a.ring[*a.place(t)%ringSize]; s.underWay(t) {
		s.open = false
		return
	}
	for i := uint(0); ; i++ {
		s := a.newest(i, t)
		if s == nil {
			break
		}
		if s.underWay(t) {
			s.open = false
			return
		}
	}
	if sent, ok := a.slow[t.Caller]; ok && sent == t.Sent {
		delete(a.slow, t.Caller)
	}
}

// last reports whether an attempt that is not over is the last one of its routed call. One that was given up may be
// answered when the call has ended, and another one has its place.
func (a *attempts) last(t *sim.Attempt) bool {
	for i := uint(0); ; i++ {
		s := a.newest(i, t)
		if s == nil {
			sent, ok := a.slow[t.Caller]
			return ok && sent == t.Sent
		}
		if s.caller == t.Caller {
			return s.sent == t.Sent
		}
	}
}
