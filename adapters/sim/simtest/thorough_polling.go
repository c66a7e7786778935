package simtest

// polls reports whether a task only repeats itself. In a thorough search that must also hold for the step to which a
// sleeper is going to wake, because the move that lets it poll costs a pause, and would end there.
func (s *stepper) polls(a *actor) bool {
	r := a.pace.rounds
	if s.w.mode.thorough && !a.pace.held() && !r.awaitsLease && r.polls(s.state.data) {
		r.place = r.follows[r.place]
	}
	return r.polls(s.state.data)
}

// slowPoller lets a task stand still after a call, once a thorough search has let it poll for maxPolls steps. Each time
// the move gets longer by a quarter, so it reaches a timeout at any rate of the polls, and overshoots little. The task
// stands where it is going to sleep anyway, so that the deadline of a round does not pass.
func (s *stepper) slowPoller(a *actor) {
	w, p, r := s.w, &s.polling, &a.pace.rounds
	r.returned, r.returnedAt = r.place, w.sched.now()
	if !w.mode.thorough || w.search.ignored || !p.active || s.pollsOutlasted() || !s.isMember(a) {
		return
	}
	w.faults.lasts(0) // a wait for an expiry does not count against Calm
	if p.steps < maxPolls || !r.polls(s.state.data) || r.sleepsAfter != 0 && r.sleepsAfter != r.place {
		return
	}
	for _, l := range s.leases {
		if p.ready > 0 {
			l.pause()
		}
	}
	if now := w.sched.now(); p.slowedUntil <= now {
		last, _ := s.pauseLimit()
		if last <= now {
			return
		}
		p.slowedUntil, p.slowed = min(now.Add(max(now.Sub(p.began)/4, clockResolution)), last), 0
		w.faults.end = max(w.faults.end, p.slowedUntil)
	}
	p.steps, s.owner, r.slowed = maxPolls, nil, true
	p.slowed++
	if p.slowed == p.pollers {
		s.restClients(p.slowedUntil)
	}
	w.sim.After(p.slowedUntil, func() { s.wakePoller(a) })
	for r.slowed && !a.killed() {
		w.sched.suspend(a)
	}
	r.returnedAt = w.sched.now()
}

// wakePoller ends the wait of slowPoller, if the task is in one.
func (s *stepper) wakePoller(a *actor) {
	if a.pace.rounds.slowed {
		a.pace.rounds.slowed = false
		s.w.sched.schedule(a, s.w.sched.now())
	}
}

// pollsOutlasted reports whether the tasks have polled for longer than the longest jump.
func (s *stepper) pollsOutlasted() bool { return s.w.sched.now().Sub(s.polling.began) > longestJump }

// pollLimit returns the number of steps after which the move gives up. In a thorough search, each jump sets the count
// back to maxPolls.
func (s *stepper) pollLimit() int {
	if s.w.mode.thorough {
		return maxPolls + maxPolls/4
	}
	return maxPolls
}

// endSlowPolls ends the jump of a move that is over, and reports whether the next move must wait for woken tasks.
func (s *stepper) endSlowPolls() bool {
	if s.polling.slowedUntil <= s.w.sched.now() {
		return false
	}
	s.polling.slowedUntil = 0
	for _, a := range s.members {
		s.wakePoller(a)
	}
	for _, c := range s.w.clients {
		c.uplink.HoldTimers(c.suspendedUntil)
	}
	s.onOtherMove()
	return true
}
