package exhaust

// A budget is the number of faults that a run may still have.
type budget struct {
	kills     int
	unknowns  int  // writes with an unknown outcome; at most one
	expiries  int  // of TTLs, deadlines and leases
	lateKills bool // the write of a killed task can arrive later
}

// successors returns the states after one call, one fault or one event that no task controls.
func (s state) successors(p program) (states []state) {
	for i, t := range p.tasks {
		if s.threads[i].next == len(t.ops) {
			continue
		}
		if stepped := s.step(p, i); stepped != s {
			states = append(states, stepped)
			states = append(states, s.afterKill(i, t.ops, stepped)...)
			states = append(states, s.afterUnknown(i, t.ops)...)
		}
	}
	if s.late.op != nil {
		states = append(states, s.afterArrival())
	}
	if s.isRunning(p) {
		states = append(states, s.afterPause()...)
	}
	return states
}

func (s *state) isRunning(p program) bool {
	for i, t := range p.tasks {
		if s.threads[i].next < len(t.ops) {
			return true
		}
	}
	return false
}

// A request is a raw write or a commit on its way to the store.
type request struct {
	*op
	tx transaction
}

// nextWrite returns the request of the task's next call, if that call writes.
func (t *thread) nextWrite(ops []op) (r request, ok bool) {
	o := &ops[t.next]
	commits := t.tx.open && t.tx.next == len(o.body)
	return request{o, t.tx}, commits || o.verb == put || o.verb == swap || o.verb == acquire
}

// afterKill starts task i again, with only its log. The write that a kill interrupts may or may not apply.
func (s state) afterKill(i int, ops []op, stepped state) (states []state) {
	if s.kills == 0 {
		return nil
	}
	s.kills--
	r, writes := s.threads[i].nextWrite(ops)
	s.threads[i] = newThread(s.threads[i].log)
	states = append(states, s)
	switch {
	case writes && s.lateKills:
		s.late = r
		states = append(states, s)
	case stepped.data != s.data:
		s.data = stepped.data
		s.ttls = stepped.ttls
		states = append(states, s)
	}
	return states
}

// afterUnknown fails the write of task i. The write is lost, or arrives at any time from now on.
func (s state) afterUnknown(i int, ops []op) []state {
	t := &s.threads[i]
	r, writes := t.nextWrite(ops)
	if s.unknowns == 0 || !writes {
		return nil
	}
	s.unknowns--
	t.giveUp(unknown)
	t.skip(ops)
	lost := s
	s.late = r
	return []state{lost, s}
}

func (s state) afterArrival() state {
	if s.late.tx.open {
		sender := thread{tx: s.late.tx}
		sender.commit(&s.data, s.late.serializable, false)
	} else {
		s.write(*s.late.op)
	}
	s.late = request{}
	return s
}

// An enumeration is the interpreter's result.
type enumeration struct {
	outcomes map[string]bool
	paths    int // sequences of calls and kills
	reduced  int // the same, if each sequence ends at the first state that was visited before
	limit    int
}

const unlimited = 1 << 30

// enumerate tries every order. It stops early, with a partial result, if reduced exceeds the limit.
func enumerate(p program, b budget, limit int) enumeration {
	e := enumeration{outcomes: map[string]bool{}, reduced: 1, limit: limit}
	s := state{budget: b, variable: absent}
	for key := range s.data {
		s.data.put(key, initial[key])
	}
	for i := range p.tasks {
		s.threads[i] = newThread("")
	}
	e.paths = e.visit(p, s, map[state]int{})
	return e
}

// visit collects the outcomes that s leads to, and returns the number of paths from s.
func (e *enumeration) visit(p program, s state, visited map[state]int) int {
	if paths, ok := visited[s]; ok || e.reduced > e.limit {
		return paths
	}
	successors := s.successors(p)
	if len(successors) == 0 {
		if s.isRunning(p) { // the tasks wait for more expiries than the budget has
			return 0
		}
		var logs []string
		for i := range p.tasks {
			logs = append(logs, s.threads[i].log)
		}
		e.outcomes[outcome(logs, s.data.scan())] = true
		return 1
	}
	e.reduced += len(successors) - 1
	paths := 0
	for _, next := range successors {
		paths += e.visit(p, next, visited)
	}
	visited[s] = paths
	return paths
}
