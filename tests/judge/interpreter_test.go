package judge

// The interpreter follows docs/guarantees.md, and imports nothing. Each call is atomic, and time does not exist.

// A store maps each key to its value and its version. A snapshot is a copy.
type store [len(keys)]struct {
	value   byte
	version int
}

func (s *store) put(key int, value byte) {
	s[key].value = value
	s[key].version++
}

func (s *store) get(key int) string { return string(s[key].value) }

func (s *store) scan() (values string) {
	for key := range s {
		values += s.get(key)
	}
	return values
}

type transaction struct {
	notes
	open  bool
	next  int   // index into the body
	start store // the snapshot at the start timestamp
	view  store // the same with the transaction's writes
	reads [len(keys)]bool
}

func (tx *transaction) wrote(key int) bool { return tx.view[key] != tx.start[key] }

// conflicts applies the rules "No lost updates", "Serializable" and "Readers need no validation".
func (tx *transaction) conflicts(data *store, serializable bool) bool {
	validated := serializable && tx.view != tx.start
	for key, now := range data {
		if tx.wrote(key) && now.version != tx.start[key].version {
			return true
		}
		if validated && tx.reads[key] && now.value != tx.start[key].value {
			return true
		}
	}
	return false
}

// buffer runs the body up to its next read.
func (tx *transaction) buffer(body []op) {
	for ; tx.next < len(body); tx.next++ {
		o := body[tx.next]
		if !o.when.holds(tx.last) {
			continue
		}
		if o.verb != put {
			return
		}
		tx.view.put(o.key, o.value)
	}
}

func (tx *transaction) step(o op) {
	tx.next++
	if o.verb == get {
		tx.reads[o.key] = true
		tx.read(tx.view.get(o.key))
		return
	}
	for key := range tx.reads {
		tx.reads[key] = true
	}
	tx.read(tx.view.scan())
}

// A thread is the state of a task.
type thread struct {
	notes
	next     int
	snapshot store
	tx       transaction
}

func newThread(log string) thread { return thread{notes: notes{log: log + started}} }

// step makes the task's next call. The first op of a task has no condition.
func (t *thread) step(ops []op, data *store, retry bool) {
	switch o := ops[t.next]; o.verb {
	case get:
		t.read(data.get(o.key))
	case scan:
		t.read(data.scan())
	case put:
		data.put(o.key, o.value)
	case swap:
		t.read(data.get(o.key))
		if data[o.key].value == o.old {
			data.put(o.key, o.value)
		}
	case snapshot:
		t.snapshot = *data
	case snapshotGet:
		t.read(t.snapshot.get(o.key))
	case snapshotScan:
		t.read(t.snapshot.scan())
	case update, begin:
		if !t.stepTransaction(o, data, retry || o.verb == update) {
			return
		}
	}
	t.next++
	for t.next < len(ops) && !ops[t.next].when.holds(t.last) {
		t.next++
	}
}

func (t *thread) stepTransaction(o op, data *store, retry bool) (done bool) {
	switch {
	case !t.tx.open:
		t.tx = transaction{notes: t.notes, open: true, start: *data, view: *data}
	case t.tx.next < len(o.body):
		t.tx.step(o.body[t.tx.next])
	default:
		return t.commit(data, o.serializable, retry)
	}
	t.tx.buffer(o.body)
	return false
}

func (t *thread) commit(data *store, serializable, retry bool) (done bool) {
	tx := t.tx
	t.tx = transaction{}
	if tx.conflicts(data, serializable) {
		if !retry {
			t.log += aborted
		}
		return !retry
	}
	for key := range data {
		if tx.wrote(key) {
			data.put(key, tx.view[key].value)
		}
	}
	t.notes = tx.notes
	return true
}

type state struct {
	data    store
	threads [3]thread
	kills   int
}

// successors returns the states after one call or one kill. A killed task starts again, and keeps only its log. The
// write that a kill interrupts may or may not apply.
func (s state) successors(p program) (states []state) {
	for i, t := range p.tasks {
		if s.threads[i].next == len(t.ops) {
			continue
		}
		stepped := s
		stepped.threads[i].step(t.ops, &stepped.data, p.retry)
		states = append(states, stepped)
		if s.kills == 0 {
			continue
		}
		killed := s
		killed.kills--
		killed.threads[i] = newThread(s.threads[i].log)
		states = append(states, killed)
		if stepped.data != s.data {
			killed.data = stepped.data
			states = append(states, killed)
		}
	}
	return states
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
func enumerate(p program, kills, limit int) enumeration {
	e := enumeration{outcomes: map[string]bool{}, reduced: 1, limit: limit}
	s := state{kills: kills}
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
