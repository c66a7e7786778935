package exhaust

// The interpreter follows docs/guarantees.md and the rules in the comment of app.Pessimistic, and imports nothing. Each
// call takes no time, and is atomic, except that a raw scan reads one region at a time.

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
	locks [len(keys)]bool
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

// buffer runs the body up to its next call.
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
	page     string // what a raw scan has read in the first of two regions
	tx       transaction
	asleep   timer
	deadline timer
	overdue  bool // the deadline has passed
	lease    tenure
}

func newThread(log string) thread { return thread{log: log + started} }

// skip moves on to the next op whose condition holds. The first op of a task has no condition.
func (t *thread) skip(ops []op) {
	t.next++
	for t.next < len(ops) && !ops[t.next].when.holds(t.last) {
		t.next++
	}
}

// giveUp ends the task's transaction, if it has one, and logs the reason.
func (t *thread) giveUp(reason string) {
	t.tx = transaction{}
	t.page = ""
	t.log += reason
}

type state struct {
	budget
	data     store
	ttls     [len(keys)]timer
	threads  [3]thread
	variable byte
	late     request // a write that is still in flight, although its call has failed
}

// step returns the state after the next call of task i. It is the same state if the task has to wait.
func (s state) step(p program, i int) state {
	t, ops := &s.threads[i], p.tasks[i].ops
	switch o := ops[t.next]; {
	case t.asleep > 0:
		return s
	case t.overdue && o.verb != sleep, o.fenced && t.lease != leading:
		t.giveUp(failed)
	case o.verb == lead && s.isLeased():
		t.giveUp(refused)
		t.next = len(ops)
		return s
	case o.verb == scan && p.split && t.page == "":
		t.page = s.data.get(0)
		return s
	case !s.call(t, o, p.retry):
		return s
	}
	t.skip(ops)
	return s
}

func (s *state) call(t *thread, o op, retry bool) (done bool) {
	switch o.verb {
	case get:
		t.read(s.data.get(o.key))
	case scan:
		t.read(t.page + s.data.scan()[len(t.page):])
		t.page = ""
	case put:
		s.write(o)
	case swap:
		t.read(s.data.get(o.key))
		s.write(o)
	case acquire:
		return s.write(o)
	case snapshot:
		t.snapshot = s.data
	case snapshotGet:
		t.read(t.snapshot.get(o.key))
	case snapshotScan:
		t.read(t.snapshot.scan())
	case update, begin:
		return s.stepTransaction(t, o, retry || o.verb == update)
	case lock:
		return s.lock(t, o)
	case sleep:
		t.asleep = timer(o.ticks)
	case deadline:
		t.deadline = timer(o.ticks)
	case assign:
		s.variable = o.value
	case inspect:
		t.read(string(s.variable))
	case lead:
		t.lease = leading
	case resign:
		t.lease = noLease
	}
	return true
}

// write executes a raw write at the store.
func (s *state) write(o op) (applied bool) {
	if o.verb != put && s.data[o.key].value != o.old {
		return false
	}
	s.data.put(o.key, o.value)
	s.ttls[o.key] = timer(o.ticks)
	return true
}

func (s *state) stepTransaction(t *thread, o op, retry bool) (done bool) {
	switch {
	case !t.tx.open:
		t.tx = transaction{notes: t.notes, open: true, start: s.data, view: s.data}
	case t.tx.next == len(o.body):
		return t.commit(&s.data, o.serializable, retry)
	case o.body[t.tx.next].verb == get, o.body[t.tx.next].verb == scan:
		t.tx.step(o.body[t.tx.next])
	case s.call(t, o.body[t.tx.next], retry):
		t.tx.next++
	case !t.tx.open:
		return true
	}
	t.tx.buffer(o.body)
	return false
}

// lock applies the rules "Mutual exclusion" and "Lock wait timeouts". The holder of a key can outlast any timeout.
func (s *state) lock(t *thread, o op) (granted bool) {
	for i := range s.threads {
		if s.threads[i].tx.locks[o.key] {
			if o.ticks != 0 {
				t.giveUp(refused)
			}
			return false
		}
	}
	t.tx.locks[o.key] = true
	t.tx.start[o.key] = s.data[o.key]
	t.tx.view[o.key] = s.data[o.key]
	t.tx.read(s.data.get(o.key))
	return true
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
