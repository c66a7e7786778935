package explore

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/read"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// The session of a pessimistic transaction (core/pessimistic) makes all decisions on locking and committing. This file
// only performs the session's actions, as the real client does.

// lockOptions returns the options of a locking operation, or false for any other operation.
func (k OpKind) lockOptions() (pessimistic.LockOptions, bool) {
	o := pessimistic.LockOptions{
		Values:    k == Lock || k == TryLock || k == LockIfExists || k == ShareValues,
		Existence: k == CheckExistence, OnlyIfExists: k == LockIfExists,
		Shared: k == Share || k == ShareValues || k == ShareAt,
	}
	return o, k == Guard || k == GuardAt || o != pessimistic.LockOptions{}
}

// lockOptions returns the options of the current operation, or false if it locks no keys.
func (c *client) lockOptions() (pessimistic.LockOptions, bool) {
	kind := c.program.Ops[c.op].Kind
	o, locks := kind.lockOptions()
	if kind == GuardAt || kind == ShareAt {
		o.At = c.history.lockTS
	}
	return o, locks
}

// session returns the client's session for modification. It clones the session on first use, because earlier states
// share the session.
func (t *transition) session() *pessimistic.Session {
	if !t.ownsSession {
		s := &pessimistic.Session{}
		t.c.session.CloneInto(s)
		t.c.session, t.ownsSession = s, true
	}
	return t.c.session
}

// drive performs the actions of the session until one has to wait, or the call has ended.
func (t *transition) drive(a pessimistic.Action) {
	c := t.c
	for {
		var r pessimistic.Result
		switch c.action = a.Kind; a.Kind {
		case pessimistic.Done:
			t.finishCall(&a)
			return
		case pessimistic.GetTS:
			m := &read.Timestamp{}
			m.Init(deadline)
			t.start(m)
		case pessimistic.Read, pessimistic.ReadCommitTS, pessimistic.Reread:
			m := &read.BatchGet{}
			m.Init(a.Keys, a.TS, read.Options{CommitTS: a.Kind == pessimistic.ReadCommitTS}, deadline)
			t.start(m)
		case pessimistic.Acquire:
			if a.Acquire.Leaves, a.Acquire.Deadline = deadline, deadline; c.program.Ops[c.op].Kind != TryLock {
				a.Acquire.Patience = deadline
			}
			if a.Acquire.First {
				c.primaries = min(c.primaries+1, 2)
			}
			a.Acquire.Probe = t.x.config.probes
			a.Acquire.NoPush = a.Acquire.NoPush || c.program.BlockReaders
			m := &txn.Acquire{}
			m.Init(*a.Acquire)
			t.start(m)
		case pessimistic.Release:
			if t.release(&a); c.program.GoesOn {
				r.Cleanup.ID = t.detach()
			}
		case pessimistic.AwaitCleanup:
			c.awaited = a.Cleanup
			r = c.endWait()
		case pessimistic.StartHeartbeat:
			t.startHeartbeat(&a)
		case pessimistic.StopHeartbeat:
			t.stopHeartbeat()
		case pessimistic.Commit, pessimistic.Rollback:
			a.Locks.Late = a.Locks.Late || c.relocked // the session does not see the heartbeat's requests
			t.commit(txn.Params{View: c.history.buffer().View(), Locks: *a.Locks, Abort: a.Kind == pessimistic.Rollback})
		}
		if c.machine != nil || c.awaited != 0 {
			return
		}
		a = t.session().Next(&r)
	}
}

// result returns the result of an action's state machine.
func (t *transition) result(m sm.Machine) pessimistic.Result {
	var r pessimistic.Result
	switch m := m.(type) {
	case *read.Timestamp:
		t.checkFailure("the request for a timestamp", m.Failure())
		r.Failed, r.TS = m.Failure().Failed(), m.TS()
	case *read.BatchGet:
		t.checkFailure("a read", m.Failure())
		if r.Failed = m.Failure().Failed(); r.Failed {
			break
		}
		for i, kv := range m.Pairs() {
			v := pessimistic.Version{Key: kv.Key, Value: kv.Value}
			if t.c.action == pessimistic.ReadCommitTS {
				v.CommitTS = m.CommitTS()[i]
			}
			r.Versions = append(r.Versions, v)
		}
	case *txn.Acquire:
		t.checkFailure("a lock", m.Failure())
		r = pessimistic.AcquireResult(m)
	case *txn.Release:
		r.Cleanup = cleanupOf(m)
	case *txn.Commit:
		r.Contention = m.Contention()
	}
	return r
}

func (t *transition) release(a *pessimistic.Action) {
	m := &txn.Release{}
	m.Init(txn.ReleaseParams{StartTS: t.c.start, Keys: a.Keys, ForUpdateTS: a.TS, Deadline: deadline})
	t.start(m)
}

// closeSession rolls the transaction back, unless a commit has ended it.
func (t *transition) closeSession() {
	var a pessimistic.Action
	a.Keys, a.TS = t.session().Close()
	t.c.session, t.c.primaries, t.c.relocked = nil, 0, false
	t.c.history.close()
	if t.stopHeartbeat(); len(a.Keys) > 0 {
		t.release(&a)
	}
}

// finishCall passes the result of a session call to the program.
func (t *transition) finishCall(a *pessimistic.Action) {
	c := t.c
	op, ok := &c.program.Ops[c.op], a.Verdict == pessimistic.OK
	switch v := a.Verdict; {
	case (v == pessimistic.Conflict || v == pessimistic.Rerun) && c.hasReserved(a.Key):
		t.report(fmt.Sprintf("a call has failed on %s, which the transaction has reserved (%s)", a.Key, v))
	case v == pessimistic.Conflict && c.keptForID(a.Key):
	case v == pessimistic.Conflict:
		t.recordConflict()
	case v == pessimistic.StaleEntry:
		t.recordStaleEntry(string(a.Key))
	case v == pessimistic.TooOld:
		t.recordTooOld()
	case v == pessimistic.KeyExists && len(c.history.absent) > 0:
	case v == pessimistic.Misuse, v == pessimistic.KeyExists, v == pessimistic.Ended:
		t.report(fmt.Sprintf("a call was rejected (%s): %s", v, a.Text))
	}
	switch options, locks := c.lockOptions(); {
	case locks && ok:
		for _, k := range op.Keys {
			t.showLocked(observe(k, a.Pairs), options)
			c.history.recordLock(observe(k, a.Pairs), options, a.TS, &c.statement)
		}
	case op.Kind == Advance && ok:
		c.history.advance()
	case op.Kind == Write && !ok:
		c.answered, c.outcome = true, txn.Aborted
	case op.Kind == BeginStatement && ok:
		c.statement = statement{running: true, first: c.op + 1, outer: c.history.view}
		c.history.beginRun(&c.statement.outer)
	case op.Kind == BeginStatement:
		c.op = c.endOfStatement()
	case op.endsStatement() && a.Verdict == pessimistic.Rerun:
		c.op, c.statement.failed, c.statement.repeated = c.statement.first, false, true
		c.statement.readTS = 0
		c.history.beginRun(&c.statement.outer)
		return
	case op.endsStatement():
		if !ok {
			c.history.keepReads(&c.statement, t.keepsLocks())
		}
		c.history.endStatement(&c.statement.outer, ok)
		ok, c.statement = ok || op.Kind == FailStatement && !c.statement.failed, statement{}
	}
	t.complete(!ok)
}

// hasReserved reports whether [Reserve] has locked a key. That is unknown if the program ignores errors.
func (c *client) hasReserved(key []byte) bool {
	return !c.program.GoesOn && slices.ContainsFunc(c.program.Ops[:c.op+1], func(op Op) bool {
		return op.Kind == Reserve && slices.Contains(op.Keys, string(key))
	})
}

// keptForID reports whether key is a primary that [PinPrimary] has kept locked although its statement was undone. The
// session cannot check such a lock against an older read timestamp, so its conflict needs no other transaction.
func (c *client) keptForID(key []byte) bool {
	inStatement, pinned := false, false
	for _, op := range c.program.Ops[:c.op] {
		inStatement = op.Kind == BeginStatement || inStatement && !op.endsStatement()
		pinned = pinned || inStatement && op.Kind == PinPrimary
	}
	return pinned && bytes.Equal(key, c.session.Primary()) && !slices.Contains(c.history.locked, string(key))
}

// recordStaleEntry records that a call has failed because of a key's unchanged entry. [LockIfExists] compares only the
// values, so it cannot tell a wrong entry from a change. The later lock calls of a statement's run repeat its failure.
func (t *transition) recordStaleEntry(key string) {
	c := t.c
	t.edge.conflict, t.edge.claimedAbsent = c.start, nil
	comparedByValue := slices.ContainsFunc(c.program.Ops[:c.op+1], func(op Op) bool {
		return op.Kind == LockIfExists && slices.Contains(op.Keys, key)
	})
	if comparedByValue && slices.Contains(c.history.claimedAbsent(), key) {
		t.edge.claimedAbsent = []string{key}
	}
}

// showLocked records what a lock call has returned of a key.
func (t *transition) showLocked(o observation, options pessimistic.LockOptions) {
	if options.Values {
		t.show(result{observation: o})
	} else if options.Existence {
		t.show(result{observation: o, kind: gotExistence})
	}
}

// keepsLocks reports whether the client holds every lock that it has acquired, unless one expires in a deadlock. It may
// have lost a lock if the search injects faults, if a program aborts transactions, or if the transaction has changed
// its primary: another client may then roll back the former primary.
func (t *transition) keepsLocks() bool {
	return t.x.config.Budget == Budget{} && !t.x.aborting && t.c.primaries < 2
}

// statement is a program's progress within a statement.
type statement struct {
	// failed is set if a call of the current run has failed, and repeated if this run is a retry.
	running, failed, repeated bool
	// first is the index of the statement's first operation.
	first int
	// outer is the program's view before the statement.
	outer view
	// readTS is the read timestamp of the statement's current run. It is 0 until that run reaches its last operation.
	readTS ports.Timestamp
}

func (s *statement) fingerprint(h *sm.Hash) {
	if h.Bool(s.running); s.running {
		h.Bool(s.failed)
		h.Bool(s.repeated)
		s.outer.fingerprint(h)
		h.TS(s.readTS)
	}
}

// endOfStatement returns the index of the operation that ends the current statement.
func (c *client) endOfStatement() int {
	return c.op + slices.IndexFunc(c.program.Ops[c.op:], Op.endsStatement)
}
