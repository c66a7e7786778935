package simtest

import (
	"context"
	"errors"
	"slices"
)

// noteOwnTimers is called at the start of a step. The search cannot see the application's own timers, so it asks for
// further passes where one may matter. paused is set if the task has been held during a pause.
func (s *stepper) noteOwnTimers(a *actor, paused bool) {
	if !s.w.mode.thorough || s.w.search.ignored || a.killed() {
		return
	}
	if len(s.w.faults.clocks) > 0 {
		s.w.search.triggers |= onOwnTimer
	}
	c := a.call
	if c == nil || c.ended || a.pace.inCode {
		return
	}
	if paused && s.canceledByApplication(c) { // a timer may stand in for a deadline
		s.w.search.triggers |= onOwnTimer | onMaskedExpiry
	}
	if c.deadline.IsZero() || c.internal {
		return
	}
	// Between two steps under one deadline, the longest jump passes a shorter timeout only together with the deadline.
	id := timerID{task: a, end: c.deadline.UnixNano()}
	if slices.Contains(s.pauses.deadlines, id) {
		s.w.search.triggers |= onMaskedExpiry
	} else {
		s.pauses.deadlines = append(s.pauses.deadlines, id)
	}
}

// canceledByApplication reports whether a call's context is canceled although the run and all leases last.
func (s *stepper) canceledByApplication(c *call) bool {
	if c.ctx == nil || !errors.Is(c.ctx.Err(), context.Canceled) || s.w.ctx.Err() != nil {
		return false
	}
	return !slices.ContainsFunc(s.leases, func(l *heldLease) bool { return l.ctx.Err() != nil })
}
