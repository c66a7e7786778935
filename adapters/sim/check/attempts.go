package check

import (
	"slices"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// attempts finds out whether an attempt that is under way is the last one of its routed call. That is seldom asked, so
// submissions are only listed. They go to a map if an earlier attempt is still under way after two lists, and are
// dropped otherwise. The zero value is ready.
type attempts struct {
	// newer and older are submissions in the order of time. All of older were sent before all of newer.
	newer, older []submission
	// oldest is when each call has last sent before that; it is complete since the first attempt that is under way.
	oldest map[sim.Caller]ports.Instant
	// open counts the attempts under way that are in newer, openBefore the others.
	open, openBefore int
}

type submission struct {
	caller sim.Caller
	sent   ports.Instant
}

// listed is the number of submissions after which a list is closed.
const listed = 32

// begin notes a submission.
func (a *attempts) begin(t *sim.Attempt) {
	if n := len(a.newer); n >= listed && a.newer[n-1].sent < t.Sent {
		a.rotate()
	}
	a.newer = append(a.newer, submission{t.Caller, t.Sent})
	a.open++
}

func (a *attempts) rotate() {
	if a.openBefore == 0 {
		a.oldest = nil
	} else {
		if a.oldest == nil {
			a.oldest = map[sim.Caller]ports.Instant{}
		}
		for _, s := range a.older {
			a.oldest[s.caller] = s.sent
		}
	}
	a.newer, a.older = a.older[:0], a.newer
	a.open, a.openBefore = 0, a.openBefore+a.open
}

// end notes that an attempt is over, and will not be asked about after the next submission. To leave it out costs time
// only.
func (a *attempts) end(t *sim.Attempt) {
	if len(a.newer) > 0 && t.Sent >= a.newer[0].sent {
		a.open--
	} else {
		a.openBefore--
	}
}

// last reports whether an attempt is the last one of its routed call. One that was given up may be answered when the
// call has ended, and another one has its place.
func (a *attempts) last(t *sim.Attempt) bool {
	for _, list := range [...][]submission{a.newer, a.older} {
		for _, s := range slices.Backward(list) {
			switch {
			case s.sent <= t.Sent:
				return true
			case s.caller == t.Caller:
				return false
			}
		}
	}
	return a.oldest[t.Caller] <= t.Sent
}
