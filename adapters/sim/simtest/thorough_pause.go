package simtest

import (
	"cmp"
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

const (
	// longestJump is the pause for timeouts that only the application knows of.
	longestJump = time.Hour
	// longestLocking is the age up to which a transaction with locks is paused. The client ends it after an hour.
	longestLocking = 10 * time.Minute
	// timeoutMargin is what a pause leaves to a call of its default timeout.
	timeoutMargin = 5 * time.Second
	// restMargin is the time in which an idle client catches up after a jump.
	restMargin = 500 * time.Millisecond
)

// pauses describes the moves of a run in which time has jumped while tasks could have stepped.
type pauses struct {
	// count is what Bounds.Expiries limits. longest is set if the longest jump is among them.
	count   int
	longest bool
	// until is the end of the last jump. idle is set if nothing else has moved since.
	until ports.Instant
	idle  bool
	// retried is set once a task has repeated a step after a sleep, while another was held.
	retried bool
	// approached is the last expiry shortly before which a pause has ended. ranks orders the timers by their start.
	approached ports.Instant
	ranks      map[timerID]int
	// deadlines has those under which a task has taken a step.
	deadlines []timerID
	// next is the task that steps after the current pause, or nil for any.
	next *actor
}

// mayPause reports whether the bounds allow another pause. If not, it records the cut.
func (s *stepper) mayPause() bool {
	if most := s.w.mode.expiries; most > 0 && s.pauses.count >= most {
		s.w.search.limits.add(limitExpiries)
		return false
	}
	return true
}

// pauseMoves returns a pause until each instant at which something is known to expire, and the longest jump.
func (s *stepper) pauseMoves() (moves []func()) {
	now := s.w.sched.now()
	last, waiting := s.pauseLimit()
	var free []func()
	offer := func(expiry ports.Instant, leases ...*heldLease) {
		switch until := expiry.Add(quietTime); {
		case expiry > last:
			s.w.search.limits.add(limitJump)
		case expiry <= s.pauses.approached:
			free = append(free, func() { s.finishApproach(until, leases) })
		default:
			moves = append(moves, func() { s.pause(until, leases) })
		}
	}
	if !s.pauses.idle { // one jump goes as far as two
		for _, e := range slices.CompactFunc(s.expiries(), expiry.coincides) {
			offer(e.at)
		}
	}
	for _, l := range s.leases {
		for _, left := range l.timesLeft() {
			offer(now.Add(left), l)
		}
	}
	if !waiting && last.Sub(now) > time.Second && s.offersLongestJump() {
		moves = append(moves, func() {
			s.pauses.longest = true
			s.pause(last.Add(time.Second), s.leases)
		})
	}
	moves = append(moves, s.approachMoves(last)...)
	if len(moves) > 0 && !s.mayPause() {
		return free
	}
	return append(free, moves...)
}

// offersLongestJump reports whether the run may have another longest jump. A run in which a task was held while another
// retried has none, since it is tried in the run without those retries.
func (s *stepper) offersLongestJump() bool {
	m := &s.w.mode
	return m.thorough && !m.omitsLongestJump && !s.pauses.idle && !s.pauses.retried && s.hasLongestJumpLeft()
}

// hasLongestJumpLeft reports whether the bounds allow one. Without Expiries a run has only one, since it can follow any
// step.
func (s *stepper) hasLongestJumpLeft() bool {
	if s.w.mode.expiries > 0 {
		return s.mayPause()
	}
	return !s.pauses.longest
}

// pauseLimit returns the last expiry that a pause can reach, and reports whether a task waits inside a call. A test
// without deadlines does not expect a default timeout.
func (s *stepper) pauseLimit() (last ports.Instant, waiting bool) {
	last = s.w.sched.now().Add(s.reach())
	for _, v := range s.state.snapshots {
		if _, locking := s.state.isOpen(v); locking {
			last = min(last, s.w.sched.now().Add(s.timeUntil(v.ts)+longestLocking))
		}
	}
	for _, a := range s.members {
		if !s.isMember(a) || a.killed() {
			continue
		}
		if s.inClient(a) && !a.call.isWatch() && !a.call.ended {
			waiting = true
			if s.timeLeft(a.call) == ports.Forever {
				last = min(last, a.pace.began.Add(maxDelay))
			}
		}
		for c := a.call; c != nil; c = c.outer {
			if c.kind == updateCall && !c.ended && c.deadline.IsZero() && c.timeout > s.w.sched.now() {
				last = min(last, c.timeout.Add(-timeoutMargin))
			}
		}
	}
	return last, waiting
}

// timeUntil returns the time until PD's clock has passed a timestamp.
func (s *stepper) timeUntil(ts ports.Timestamp) time.Duration {
	return time.Duration(ts.Physical()-s.w.faults.network.PD.Physical()+1) * time.Millisecond
}

// expiries returns the future ends of the records, of the raw keys' TTLs and, in a thorough search, of the calls'
// deadlines, in ascending order. It omits the deadlines of a task that only repeats itself, which could miss one after
// the other for ever.
func (s *stepper) expiries() (ends []expiry) {
	now, reach := s.w.sched.now(), s.reach()
	ends = s.recordEnds()
	add := func(left time.Duration, of timerID) {
		if left > 0 {
			ends = append(ends, expiry{now.Add(min(left, 2*reach)), of})
		}
	}
	s.w.sim.Engine().WalkRaw(func(_ int, key, _ []byte, expires uint64) {
		add(s.state.ttlLeft(expires), timerID{key: string(key), end: int64(expires)})
	})
	for _, a := range s.members {
		if !s.w.mode.thorough || !s.isMember(a) || a.killed() {
			continue
		}
		if a.pace.rounds.awaitsLease && !a.pace.deadline.IsZero() {
			add(time.Until(a.pace.deadline), timerID{task: a, end: a.pace.deadline.UnixNano()})
		}
		if a.pace.rounds.repeating() {
			continue
		}
		for c := a.call; c != nil; c = c.outer {
			if !c.ended && !c.deadline.IsZero() {
				add(time.Until(c.deadline), timerID{task: a, end: c.deadline.UnixNano()})
			}
		}
	}
	slices.SortFunc(ends, func(a, b expiry) int { return cmp.Compare(a.at, b.at) })
	return ends
}

// pause holds all tasks until a time, and stops the renewals of some leases. The time does not count against Calm.
func (s *stepper) pause(until ports.Instant, leases []*heldLease) {
	s.traceSwitch(nil)
	s.w.sim.Logf("## the tasks are paused for %v", until.Sub(s.w.sched.now()).Round(clockResolution/10))
	for _, l := range leases {
		l.pause()
	}
	s.countPause()
	s.owner, s.pauses.until, s.pauses.idle = nil, until, true
	s.w.faults.end = max(s.w.faults.end, until)
	s.wakeAt(until)
	s.restClients(until)
	for _, a := range s.members {
		clear(a.pace.rounds.looks) // the same data may now mean something else
	}
}

// restClients stops the timers of idle clients until shortly before the end of a jump. Their refreshes would cost many
// times as much as the rest of the run.
func (s *stepper) restClients(until ports.Instant) {
	actors := s.w.sched.all()
	for _, c := range s.w.clients {
		works := slices.ContainsFunc(actors, func(a *actor) bool {
			calls := a.call != nil && a.call.client == c && !a.call.ended && !a.pace.held()
			return calls || s.state.isLocking(a) && slices.Contains(c.callers, a)
		})
		if !works && !s.state.committing {
			c.uplink.HoldTimers(max(until.Add(-restMargin), c.suspendedUntil))
		}
	}
}

func (s *stepper) countPause() {
	s.pauses.count++
	s.w.search.steps = append(s.w.search.steps, takenStep{name: "a pause"})
	for _, a := range s.members {
		a.pace.outwaits = false
		clear(a.pace.slept)
	}
}

// A retry loop can also outlast a timeout before it counts as polling. Tasks could overtake each other for ever that
// way, so it counts as a pause if a task sleeps while another is held, looks at the same data again, and changes it.

// noteSleepers is called when time passes although a task could step.
func (s *stepper) noteSleepers() {
	for _, a := range s.members {
		for l := range a.pace.rounds.looks {
			if a.pace.held() || l.data != s.state.data {
				continue
			}
			if a.pace.slept == nil {
				a.pace.slept = map[look]bool{}
			}
			a.pace.slept[l] = true
		}
	}
}

// noteRetry is called before a task's step.
func (s *stepper) noteRetry(a *actor) {
	if a.pace.slept[look{a.pace.rounds.place, s.state.data}] {
		a.pace.outwaits, s.pauses.retried = true, true
	}
}

// onDataChanged counts such a pause, and reports whether the run is still within the bounds.
func (s *stepper) onDataChanged() bool {
	if s.last != nil && s.last.pace.outwaits {
		if !s.mayPause() {
			return false
		}
		s.countPause()
	}
	for _, a := range s.members {
		a.pace.outwaits = false
		clear(a.pace.slept)
	}
	return true
}
