package proptest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// knowledge is what the caller of a transaction has done and was told. Versions are named by their commit timestamps.
type knowledge struct {
	writes map[string]intent
	locks  map[string]heldLock
	// told is the version of each key that a call has returned last.
	told map[string]ports.Timestamp
	// newest is the greatest timestamp of a version that was returned, or at which the transaction has read. outdated is
	// the first one at which such a version was replaced.
	newest, outdated ports.Timestamp
	// pinned is the read timestamp once the transaction, or the run of its statement, has read; 0 before.
	pinned ports.Timestamp
	// mayHaveRead is also set by reads that have failed.
	mayHaveRead bool
}

func (k knowledge) clone() knowledge {
	k.writes, k.locks, k.told = maps.Clone(k.writes), maps.Clone(k.locks), maps.Clone(k.told)
	return k
}

// intent is a write with the version that it rests on, unless it is blind.
type intent struct {
	write
	basis ports.Timestamp
	blind bool
}

// heldLock is a lock that a call has taken.
type heldLock struct {
	shared bool
	// returned: a call has returned the locked version, which the transaction reads from then on.
	// examined: a call has returned that version or its existence.
	returned, examined bool
	// guards: it was taken without values or before the first read, so that it protects all reads of the transaction.
	guards bool
	// newest is the commit timestamp of the key's newest version when it was locked.
	newest ports.Timestamp
}

// observer follows the calls of one transaction, and judges what each has returned.
type observer struct {
	knowledge
	history history
	begin   *event
	// outer is the knowledge before the statement that runs, nil outside of statements.
	outer *knowledge
	saved map[string]intent
	reads ports.Timestamp
	// perhapsLocked are written keys that a call may have locked without saying so.
	perhapsLocked map[string]bool
	// named are the keys that calls have written or tried to lock.
	named   map[string]bool
	inserts bool
	// disturbed: faults or an operator can have removed locks.
	disturbed bool
	errs      []error
	wrong     []string
}

func (o *observer) fail(format string, args ...any) {
	o.wrong = append(o.wrong, o.begin.who+": "+fmt.Sprintf(format, args...))
}

// observe judges a call, and adds it to the knowledge.
func (o *observer) observe(e *event) {
	if e.verb == "statement" {
		o.endStatement(e)
	}
	if e.err != nil {
		repeated := o.outer != nil && slices.Contains(o.errs, e.err) // by a statement that has failed
		if !repeated && !o.explains(e) {
			o.fail("unexpected error: %s: %v", e.verb, e.err)
		}
		o.errs = append(o.errs, e.err)
	}
	moves := e.verb == "run" || o.pinned == 0 && (e.verb == "statement" || e.locks() && e.err == nil)
	if want := cmp.Or(o.pinned, o.reads); e.reads != want && !moves || e.reads < e.txn {
		o.fail("unrepeatable read: %s moves the read timestamp from %s to %s", e.verb, short(want), short(e.reads))
	}
	o.reads = e.reads
	for _, k := range e.args {
		if e.locks() {
			o.named[k] = true
		}
	}
	switch {
	case e.verb == "run":
		if o.outer == nil {
			outer := o.knowledge
			o.outer = &outer
		}
		o.knowledge = o.outer.clone() // the caller forgets earlier runs
		o.pinned = 0
	case e.verb == "get", e.verb == "batch-get", e.verb == "scan", e.verb == "delete-range":
		o.read(e)
	case e.err != nil:
	case e.locks():
		o.lock(e)
	case e.verb == "put", e.verb == "insert":
		o.write(e.args[0], write{value: e.args[1], inserted: e.verb == "insert"})
	case e.verb == "delete":
		o.write(e.args[0], write{deleted: true})
	case e.verb == "savepoint":
		o.saved = maps.Clone(o.writes)
	case e.verb == "undo":
		o.writes = maps.Clone(o.saved)
	}
}

// endStatement undoes a statement that has failed. The caller still knows what its last run was told.
func (o *observer) endStatement(e *event) {
	if o.outer == nil {
		return
	}
	if e.err != nil {
		for k, l := range o.locks {
			if _, stays := o.outer.locks[k]; !stays {
				o.mayHaveRead = o.mayHaveRead || l.examined
				if l.examined && !o.perhapsLocked[k] {
					o.pinned = cmp.Or(o.pinned, o.reads)
				}
			}
		}
		o.writes, o.locks = o.outer.writes, o.outer.locks
		// A value that was read under such a lock is that of the lock's timestamp, not of the read timestamp: the lock
		// may have been lost, and a fast commit that has waited for it can come between the two.
		o.outdated = o.outer.outdated
	}
	if o.outer.mayHaveRead { // the transaction returns to its earlier read timestamp
		o.pinned = o.outer.pinned
	}
	o.outer = nil
}

func (o *observer) write(k string, w write) {
	before, written := o.writes[k]
	o.inserts, o.named[k] = o.inserts || w.inserted, true
	w.inserted = before.inserted || w.inserted && !written
	basis, told := o.told[k]
	o.writes[k] = intent{write: w, basis: basis, blind: !told}
}

// read judges a read without a lock. A scan that fails has returned the keys up to its last pair.
func (o *observer) read(e *event) {
	ranged := e.verb == "scan" || e.verb == "delete-range"
	last := slices.Max(append(slices.Collect(maps.Keys(e.pairs)), ""))
	for _, k := range e.keys() {
		w, written := o.writes[k]
		l, locked := o.locks[k]
		o.mayHaveRead = o.mayHaveRead || ranged || !written && !locked
		if e.err != nil && k > last {
			continue
		}
		if ranged || !written && !locked && !o.perhapsLocked[k] {
			o.pinned, o.newest = e.reads, max(o.newest, e.reads)
		}
		if locked && !written {
			l.examined = true
			o.locks[k] = l
		}
		from, to := e.reads, e.reads
		if l.returned {
			from, to = o.told[k], o.told[k]
		} else if locked {
			from = min(from, l.newest) // after a rollback, a writer that has waited can commit below the read
		}
		switch {
		case e.verb == "delete-range":
			if version, value := o.history.version(k, to); written && !w.deleted {
				o.write(k, write{deleted: true})
			} else if !written && value != "" {
				o.writes[k] = intent{write: write{deleted: true}, basis: version}
			}
		case written:
			o.ownWrite(e, k)
		case o.disturbed && (locked || o.perhapsLocked[k]):
			o.tell(e, k, e.txn, max(to, e.after[k]))
		default:
			o.tell(e, k, from, to)
		}
	}
}

func (o *observer) ownWrite(e *event, k string) {
	if got, want := e.pairs[k], o.writes[k].value; got != want {
		o.fail("wrong read: %s returns %s=%q, not the transaction's own write %q", e.verb, k, got, want)
	}
}

// tell finds the version that a call has returned among those that a key had between two timestamps. If several have
// that value, each judge gets the one that favours the client.
func (o *observer) tell(e *event, k string, from, to ports.Timestamp) {
	var fitting []ports.Timestamp
	for ts := from; ts <= max(from, to); ts = o.history.next(k, ts) {
		version, value := o.history.version(k, ts)
		if got := e.pairs[k]; got == value || got == exists && value != "" && !e.wantsValues() {
			fitting = append(fitting, version)
		}
	}
	if len(fitting) == 0 {
		o.fail("wrong read: %s returns %s=%q, which it was not from %s to %s", e.verb, k, e.pairs[k], short(from), short(to))
		return
	}
	o.newest = max(o.newest, fitting[0])
	if version := fitting[len(fitting)-1]; e.wantsValues() {
		o.told[k], o.outdated = version, min(o.outdated, o.history.next(k, version))
	}
}

// lock judges a call that has locked keys.
func (o *observer) lock(e *event) {
	hidden := func(k string) bool { _, written := o.writes[k]; return written && e.verb != "lock" }
	missed := func(k string) bool {
		_, locked := o.locks[k]
		return e.has("if-exists") && !locked && (e.pairs[k] == "" || hidden(k))
	}
	hadRead, misses := o.mayHaveRead, slices.ContainsFunc(e.args, missed)
	if o.outer != nil { // a run that has read is repeated
		hadRead = o.outer.mayHaveRead
	}
	o.mayHaveRead = o.mayHaveRead || misses
	for k := range o.writes {
		o.perhapsLocked[k] = o.perhapsLocked[k] || e.has("shared") || e.names(k) && missed(k)
	}
	for _, k := range e.args {
		_, written := o.writes[k]
		switch {
		case hidden(k):
			o.ownWrite(e, k)
		case !e.wantsValues() && !e.has("existence"):
		case !e.pessimistic():
			o.tell(e, k, e.txn, e.txn)
		case o.disturbed:
			o.tell(e, k, min(e.txn, e.before[k]), e.after[k])
		default:
			o.tell(e, k, e.before[k], e.after[k])
		}
		if missed(k) {
			if !hidden(k) && !o.perhapsLocked[k] {
				o.pinned = e.reads
			}
			continue
		}
		l, locked := o.locks[k]
		if !locked {
			l.shared, l.newest = e.has("shared") && !written, e.after[k]
			l.guards = !e.pessimistic() || !e.wantsValues() || !misses && (written || !hadRead)
		}
		l.returned = l.returned || e.wantsValues() && !hidden(k)
		l.examined = l.examined || e.wantsValues() || e.has("existence")
		o.locks[k] = l
	}
}

// outwaited reports whether a commit may have prewritten one key and waited for another one as long as it does then.
func (o *observer) outwaited(e *event) bool {
	return len(o.named) > 1 && e.ended.Sub(e.began) >= 100*ms
}

// explains reports whether a call may fail as it has.
func (o *observer) explains(e *event) bool {
	is := func(codes ...error) bool {
		return slices.ContainsFunc(codes, func(code error) bool { return errors.Is(e.err, code) })
	}
	switch {
	case is(errGivenUp, app.ErrUnavailable), is(app.ErrCancelled) && e.cancel > 0:
		return true
	case e.verb == "statement": // which returns the errors of its calls
		return documented(e.err)
	case is(app.ErrConflict): // a pessimistic transaction that has read nothing waits for its keys
		return !e.pessimistic() || o.mayHaveRead || e.has("if-exists") || o.inserts || o.disturbed ||
			e.verb == "commit" && (o.begin.has("fail-on-lock") || o.outwaited(e))
	case is(app.ErrKeyExists):
		return o.inserts || e.verb == "insert"
	case is(app.ErrLocked):
		return e.has("no-wait")
	case is(app.ErrLockTimeout):
		return e.wait > 0
	case is(app.ErrDeadlock):
		return e.pessimistic()
	case is(app.ErrTxnAborted):
		// A commit that waits a whole TTL for its primary is rolled back by a transaction that meets its other locks.
		return o.disturbed || e.verb == "commit" && e.ended.Sub(e.began) >= 3000*ms
	case is(app.ErrMisuse):
		return o.misused(e)
	}
	return false
}

// misused reports whether a call may be refused.
func (o *observer) misused(e *event) bool {
	if !e.has("shared") {
		shared := slices.ContainsFunc(e.args, func(k string) bool { return o.locks[k].shared })
		return shared || e.verb == "undo" || e.verb == "id"
	}
	return len(o.locks) == 0 && !o.changes() // nothing can be the primary
}

// changes reports whether the transaction has a write. A key that is inserted and deleted again is only checked.
func (o *observer) changes() bool {
	for _, w := range o.writes {
		if !w.inserted || !w.deleted {
			return true
		}
	}
	return false
}
