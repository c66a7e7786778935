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

// callerView is the caller's view of a transaction: its writes, its locks and the versions that it has seen. A version
// is identified by its commit_ts.
type callerView struct {
	writes map[string]intent
	locks  map[string]heldLock
	// seen holds, for each key, the version that a call returned most recently.
	seen map[string]ports.Timestamp
	// newest is the maximum of the returned versions and of the timestamps at which the transaction has read. staleAt is
	// the earliest commit_ts at which a returned version was overwritten.
	newest, staleAt ports.Timestamp
	// pinned is the read timestamp, fixed by the first read of the transaction or of the statement's current run. It is 0
	// before that read.
	pinned ports.Timestamp
	// mayHaveRead is set by every read, including a failed one.
	mayHaveRead bool
	// storedReads lists the results that calls have returned from the stores.
	storedReads []storedRead
}

func (k callerView) clone() callerView {
	k.writes, k.locks, k.seen = maps.Clone(k.writes), maps.Clone(k.locks), maps.Clone(k.seen)
	return k
}

// intent is a buffered write. basis is the version that the caller saw before writing, unless the write is blind.
type intent struct {
	write
	basis ports.Timestamp
	blind bool
	// entry is the key's first entry that was marked as unchanged, or nil.
	entry *unchangedEntry
}

// heldLock is a lock that a call has acquired.
type heldLock struct {
	// shared is set if the lock was acquired as shared. relocked is set once a call has upgraded it, and upgraded if that
	// call must also have checked the commits of the other holders.
	shared, relocked, upgraded bool
	// returned is set once a call has returned the locked version; the transaction reads that version from then on.
	// examined is set once a call has returned the version, or has reported whether the key exists.
	returned, examined bool
	// guardsReads is set if the lock protects all reads of the transaction. A lock does so if it was acquired without
	// values, or before the first read.
	guardsReads bool
	// newest is the commit timestamp of the key's newest version when it was locked.
	newest ports.Timestamp
}

// txnChecker replays the calls of one transaction and checks their results.
type txnChecker struct {
	callerView
	history history
	begin   *event
	// outer is the caller's view before the current statement began, or nil outside a statement.
	outer           *callerView
	savepointWrites map[string]intent
	readTS          ports.Timestamp
	// maybeLocked holds written keys that a call may have locked without reporting it.
	maybeLocked map[string]bool
	// usedKeys holds the keys that calls have written or tried to lock.
	usedKeys   map[string]bool
	hasInserts bool
	hasMarks   bool
	// hasResults is set once storedReads has had an element, also in a discarded run of a statement.
	hasResults bool
	// lastRecord is [run].lastRecord.
	lastRecord map[string]ports.Timestamp
	// mayLoseLocks is set if an injected fault or an operator can have removed the transaction's locks.
	mayLoseLocks bool
	// tikv85 is set if the stores have neither shared primaries nor upgrades.
	tikv85 bool
	// primaryBlocked is set if the transaction was rolled back while other transactions' locks blocked its primary.
	primaryBlocked bool
	errs           []error
	violations     []string
}

func (o *txnChecker) fail(format string, args ...any) {
	o.violations = append(o.violations, o.begin.who+": "+fmt.Sprintf(format, args...))
}

// observe checks a call and updates the caller's view.
func (o *txnChecker) observe(e *event) {
	if e.verb == "statement" {
		o.endStatement(e)
	}
	if e.err != nil {
		repeated := o.outer != nil && slices.Contains(o.errs, e.err) // a failed statement returns the same error again
		if !repeated && !o.errorAllowed(e) {
			o.fail("unexpected error: %s: %v", e.verb, e.err)
		}
		o.errs = append(o.errs, e.err)
	}
	moves := e.verb == "run" || e.verb == "advance" && e.err == nil ||
		o.pinned == 0 && (e.verb == "statement" || e.locks() && e.err == nil)
	if want := cmp.Or(o.pinned, o.readTS); e.readTS != want && !moves || e.readTS < e.txn {
		o.fail("unrepeatable read: %s moves the read timestamp from %s to %s", e.verb, formatTS(want), formatTS(e.readTS))
	}
	o.readTS = e.readTS
	for _, k := range e.args {
		if e.locks() {
			o.usedKeys[k] = true
		}
	}
	switch {
	case e.verb == "run":
		if o.outer == nil {
			outer := o.callerView
			o.outer = &outer
		}
		o.callerView = o.outer.clone() // the caller forgets earlier runs
		o.pinned = 0
	case e.verb == "get", e.verb == "batch-get", e.verb == "scan", e.verb == "delete-range":
		o.read(e)
	case e.verb == "commit":
		maps.DeleteFunc(o.writes, func(_ string, w intent) bool { return w.omitted() })
	case e.err != nil:
	case e.verb == "advance":
		o.advance(e)
	case e.verb == "unchanged":
		o.markUnchanged(e)
	case e.has("at"):
		o.lockAt(e)
	case e.locks():
		o.lock(e)
	case e.verb == "put", e.verb == "insert":
		o.write(e.args[0], write{value: e.args[1], inserted: e.verb == "insert"})
	case e.verb == "delete":
		o.write(e.args[0], write{deleted: true})
	case e.verb == "savepoint":
		o.savepointWrites = maps.Clone(o.writes)
	case e.verb == "undo":
		o.writes = maps.Clone(o.savepointWrites)
	}
}

// endStatement rolls back a failed statement. The caller keeps the versions that it saw in the statement's last run.
func (o *txnChecker) endStatement(e *event) {
	if o.outer == nil {
		return
	}
	if e.err != nil {
		for k, l := range o.locks {
			if _, stays := o.outer.locks[k]; !stays {
				o.mayHaveRead = o.mayHaveRead || l.examined
				if l.examined && !o.maybeLocked[k] {
					o.pinned = cmp.Or(o.pinned, o.readTS)
				}
			}
		}
		o.writes, o.locks = o.outer.writes, o.outer.locks
		if o.mayLoseLocks { // no commit finds out whether one of these locks was lost
			o.staleAt = o.outer.staleAt
		}
	}
	if o.outer.mayHaveRead { // the transaction returns to its earlier read timestamp
		o.pinned = o.outer.pinned
	}
	o.outer = nil
}

func (o *txnChecker) write(k string, w write) {
	before, written := o.writes[k]
	o.hasInserts, o.usedKeys[k] = o.hasInserts || w.inserted, true
	w.inserted = before.inserted || w.inserted && !written
	basis, seen := o.seen[k]
	o.writes[k] = intent{write: w, basis: basis, blind: !seen, entry: before.entry}
}

// read checks a read that takes no lock. A failed scan covers the keys up to its last returned pair.
func (o *txnChecker) read(e *event) {
	ranged := e.verb == "scan" || e.verb == "delete-range"
	last := slices.Max(append(slices.Collect(maps.Keys(e.pairs)), ""))
	for _, k := range e.keys() {
		w, written := o.writes[k]
		l, locked := o.locks[k]
		o.mayHaveRead = o.mayHaveRead || ranged || !written && !locked
		if e.err != nil && k > last {
			continue
		}
		if ranged || !written && !locked && !o.maybeLocked[k] {
			o.pinned, o.newest = e.readTS, max(o.newest, e.readTS)
		}
		if locked && !written {
			l.examined = true
			o.locks[k] = l
		}
		from, to := e.readTS, e.readTS
		if l.returned {
			from, to = o.seen[k], o.seen[k]
		} else if locked {
			from = min(from, l.newest) // after a rollback, a waiting writer can commit below the read timestamp
		}
		switch {
		case e.verb == "delete-range":
			if version, value := o.history.version(k, to); written && !w.deleted {
				o.write(k, write{deleted: true})
			} else if !written && value != "" {
				o.writes[k] = intent{deleted: true, basis: version}
			} else if !written {
				o.recordRead(k, "")
			}
		case written:
			o.checkOwnWrite(e, k)
		case o.mayLoseLocks && (locked || o.maybeLocked[k]):
			o.matchVersion(e, k, e.txn, max(to, e.after[k]))
		default:
			o.matchVersion(e, k, from, to)
		}
	}
}

func (o *txnChecker) checkOwnWrite(e *event, k string) {
	if got, want := e.pairs[k], o.writes[k].value; got != want {
		o.fail("wrong read: %s returns %s=%q, not the transaction's own write %q", e.verb, k, got, want)
	}
}

// matchVersion finds the version of k that a call returned, among the versions visible between from and to. If several
// versions have the returned value, each check uses the version that is most favourable to the client.
func (o *txnChecker) matchVersion(e *event, k string, from, to ports.Timestamp) {
	o.recordRead(k, e.pairs[k])
	var fitting []ports.Timestamp
	for ts := from; ts <= max(from, to); ts = o.history.next(k, ts) {
		version, value := o.history.version(k, ts)
		if got := e.pairs[k]; got == value || got == unknownValue && value != "" && !e.wantsValues() {
			fitting = append(fitting, version)
		}
	}
	if len(fitting) == 0 {
		o.fail("wrong read: %s returns %s=%q, which it was not from %s to %s", e.verb, k, e.pairs[k], formatTS(from),
			formatTS(to))
		return
	}
	o.newest = max(o.newest, fitting[0])
	if version := fitting[len(fitting)-1]; e.wantsValues() {
		o.seen[k], o.staleAt = version, min(o.staleAt, o.history.next(k, version))
	}
}

// lock checks a successful lock call.
func (o *txnChecker) lock(e *event) {
	hidden := func(k string) bool { _, written := o.writes[k]; return written && e.verb != "lock" }
	missed := func(k string) bool {
		_, locked := o.locks[k]
		return e.has("if-exists") && !locked && (e.pairs[k] == "" || hidden(k))
	}
	hadRead, misses := o.mayHaveRead, slices.ContainsFunc(e.args, missed)
	if o.outer != nil { // a statement that has already read is run again
		hadRead = o.outer.mayHaveRead
	}
	o.mayHaveRead = o.mayHaveRead || misses
	for k := range o.writes {
		o.maybeLocked[k] = o.maybeLocked[k] || e.has("shared") || e.hasArg(k) && missed(k)
	}
	for _, k := range e.args {
		_, written := o.writes[k]
		switch {
		case hidden(k):
			o.checkOwnWrite(e, k)
		case !e.wantsValues() && !e.has("existence"):
		case !e.pessimistic():
			o.matchVersion(e, k, e.txn, e.txn)
		case o.mayLoseLocks:
			o.matchVersion(e, k, min(e.txn, e.before[k]), e.after[k])
		default:
			o.matchVersion(e, k, e.before[k], e.after[k])
		}
		if missed(k) {
			if !hidden(k) && !o.maybeLocked[k] {
				o.pinned = e.readTS
			}
			continue
		}
		l, locked := o.locks[k]
		if !locked {
			l.shared, l.newest = e.has("shared") && !written, e.after[k]
			l.guardsReads = !e.pessimistic() || !e.wantsValues() || !misses && (written || !hadRead)
		} else if !l.relocked && (written || !e.has("shared")) {
			l.relocked = true
			l.upgraded = !e.has("if-exists") && !e.has("at") && (!e.wantsValues() || written || !hadRead)
		}
		l.returned = l.returned || e.wantsValues() && !hidden(k)
		l.examined = l.examined || e.wantsValues() || e.has("existence")
		o.locks[k] = l
	}
}

// prewriteWaitExpired reports whether a commit may have prewritten one key and then reached its wait limit on another
// key's lock.
func (o *txnChecker) prewriteWaitExpired(e *event) bool {
	return len(o.usedKeys) > 1 && e.ended.Sub(e.began) >= 100*ms
}

// errorAllowed reports whether the call may fail with the error that it returned.
func (o *txnChecker) errorAllowed(e *event) bool {
	is := func(codes ...error) bool {
		return slices.ContainsFunc(codes, func(code error) bool { return errors.Is(e.err, code) })
	}
	switch {
	case is(errGivenUp, app.ErrUnavailable), is(app.ErrCancelled) && e.cancel > 0:
		return true
	case e.verb == "statement": // a statement returns the errors of its calls
		return isDocumentedError(e.err)
	case is(app.ErrConflict) && e.verb == "commit" && o.begin.has("serializable") && (o.hasResults || o.hasMarks):
		return true // a mark that is not true fails the validation, too
	case is(app.ErrConflict): // a pessimistic transaction that has read nothing waits for its keys
		return !e.pessimistic() || o.mayHaveRead || e.has("if-exists") || e.has("at") || o.hasInserts || o.mayLoseLocks ||
			e.verb == "commit" && (o.begin.has("fail-on-lock") || o.prewriteWaitExpired(e))
	case is(errLeaseOver):
		return o.begin.lease.refused
	case is(app.ErrTxnTooOld):
		needsLocks := e.pessimistic() && (e.locks() || e.verb == "advance")
		return (e.verb == "commit" || needsLocks) && o.begin.tooLate(e.txn, e.allocated)
	case is(app.ErrKeyExists):
		return o.hasInserts || e.verb == "insert"
	case is(app.ErrLocked):
		return e.has("no-wait")
	case is(app.ErrLockTimeout):
		return e.wait > 0
	case is(app.ErrDeadlock):
		return e.pessimistic()
	case is(app.ErrTxnAborted) && o.mayHideChange():
		return true
	case is(app.ErrTxnAborted):
		return o.mayLoseLocks || o.primaryBlocked && e.verb == "commit" && e.ended.Sub(e.began) >= 3000*ms
	case is(app.ErrMisuse):
		return e.verb == "undo" || e.verb == "id" || e.verb == "unchanged" && o.writes[e.args[0]].inserted
	case is(app.ErrUnsupported):
		return o.tikv85 && o.needsUpgrades(e)
	}
	return false
}

// needsUpgrades reports whether the call upgrades a shared lock, or makes one the primary.
func (o *txnChecker) needsUpgrades(e *event) bool {
	if !e.has("shared") {
		return slices.ContainsFunc(e.args, func(k string) bool { return o.locks[k].shared })
	}
	return len(o.locks) == 0 && !o.hasWrites()
}

// hasWrites reports whether the transaction writes a version. A key that is inserted and then deleted is only checked
// for existence.
func (o *txnChecker) hasWrites() bool {
	for _, w := range o.writes {
		if (!w.inserted || !w.deleted) && !w.omitted() {
			return true
		}
	}
	return false
}
