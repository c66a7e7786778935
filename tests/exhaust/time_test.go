package exhaust

// In the interpreter, any number of ticks can pass between two calls, since each task can pause for any time.

// A timer counts the ticks until it fires. The zero timer is stopped.
type timer int

func (t *timer) tick() (fires bool) {
	if *t == 0 {
		return false
	}
	*t--
	return *t == 0
}

// A tenure is the state of a task's lease. If the renewals pause, it goes through these values from the last.
type tenure int

const (
	noLease tenure = iota
	lapsing        // the holder has given the lease up, but its record is still live
	leading
)

func (s *state) isLeased() bool {
	for i := range s.threads {
		if s.threads[i].lease != noLease {
			return true
		}
	}
	return false
}

// afterPause returns the states that the passing of time leads to next.
func (s state) afterPause() (states []state) {
	if later := s.afterTick(); later != s && later.expiries >= 0 {
		states = append(states, later)
	}
	for i := range s.threads {
		later := s
		if s.threads[i].lease == leading {
			later.expiries--
		}
		if s.threads[i].lease != noLease && later.expiries >= 0 {
			later.threads[i].lease--
			states = append(states, later)
		}
	}
	return states
}

func (s state) afterTick() state {
	for key := range s.ttls {
		if s.ttls[key].tick() {
			s.data.put(key, absent)
			s.expiries--
		}
	}
	for i := range s.threads {
		t := &s.threads[i]
		t.asleep.tick()
		if t.deadline.tick() {
			t.overdue = true
			s.expiries--
		}
	}
	return s
}
