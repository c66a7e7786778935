package explore

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/read"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// Each operation of a program models one application call on a transaction. A call starts a state machine or drives the
// session of a pessimistic transaction (session.go), and ends with [transition.complete].

// begin starts the transaction of a client.
func (t *transition) begin(start ports.Timestamp) {
	c := t.c
	c.phase, c.start, c.layout, c.env = running, start, t.world, t.x.env(&t.x.knobs)
	t.ownMachines()
	if c.program.Pessimistic {
		c.session, t.ownsSession = &pessimistic.Session{}, true
		c.session.Init(pessimistic.Config{StartTS: start, Serializable: c.program.Serializable})
		if c.program.CommitWithin {
			c.session.Limit(commitWithin, 0)
		}
	} else {
		c.history.snapshot = start
	}
	t.resume()
}

// resume runs calls until one has to wait. After the last call it closes the transaction.
func (t *transition) resume() {
	c := t.c
	for c.machine == nil && c.awaited == 0 {
		switch {
		case c.op < len(c.program.Ops):
			t.call(&c.program.Ops[c.op])
		case c.session != nil:
			t.closeSession()
		default:
			if !slices.ContainsFunc(c.jobs, func(j job) bool { return j.machine != nil }) {
				c.phase, c.jobs = finished, nil
			}
			return
		}
	}
}

// call begins an operation.
func (t *transition) call(op *Op) {
	c := t.c
	switch op.Kind {
	case Get, BatchGet:
		t.get(op)
	case Scan, ScanFirst, ScanLast:
		t.beginScan(op)
	case InsertAndDelete:
		t.insertAndDelete(op.Keys)
		t.complete(false)
	case Put, Delete:
		c.history.write(op.Keys, c.value(), op.Kind == Put)
		t.complete(false)
	case Write:
		c.history.write(op.Keys, c.value(), true)
		c.history.seal()
		if c.session == nil {
			t.commit(txn.Params{View: c.history.buffer().View()})
			return
		}
		t.drive(t.session().Commit(c.history.buffer(), &buffer.Buffer{}))
	case Lock, Guard, TryLock, LockIfExists, CheckExistence, Share, ShareValues, GuardAt, ShareAt:
		options, _ := c.lockOptions()
		t.drive(t.session().Lock(keyBytes(op.Keys), options, c.history.buffer()))
	case Reserve:
		t.drive(t.session().Reserve(keyBytes(op.Keys)))
	case Advance:
		t.drive(t.session().Advance())
	case Timestamp:
		m := &read.Timestamp{}
		m.Init(deadline)
		t.start(m)
	case Touch:
		t.touch(op.Keys)
		t.complete(false)
	case BeginStatement:
		t.drive(t.session().BeginStatement())
	case EndStatement, FailStatement:
		c.statement.readTS = c.readTS()
		t.drive(t.session().EndStatement(op.Kind == EndStatement && !c.statement.failed))
	case FirstRun:
		if c.statement.repeated {
			c.op++
		}
		t.complete(false)
	case PinPrimary:
		t.session().PinPrimary()
		t.complete(false)
	case Flush:
		t.startLoad()
	case Abort:
		t.startInquiry()
	case Statement, Attempt: // expanded by New
		t.complete(false)
	}
}

// touch performs [Touch]. Each of the keys that is not in the write buffer yet gets an entry that is marked Unchanged.
func (t *transition) touch(keys []string) {
	c := t.c
	for _, k := range keys {
		if c.history.buffers(k) {
			continue
		}
		entry, writes := c.history.lastSeen(k, c.readTS()), c.history.buffer()
		c.history.unchanged = with(c.history.unchanged, entry, nil)
		if c.session != nil {
			entry.writeTo(writes)
			t.session().Mark([]byte(k), buffer.Unchanged, 0, writes)
		}
	}
}

// insertAndDelete performs [InsertAndDelete]. Each of the keys that is not in the write buffer yet is inserted and
// deleted again, so that the commit checks that the key is absent.
func (t *transition) insertAndDelete(keys []string) {
	for _, k := range keys {
		if h := &t.c.history; !h.buffers(k) {
			h.absent = with(h.absent, k, nil)
			t.show(result{kind: assumedAbsent, key: k})
		}
	}
}

// complete ends the current call, and selects the next one.
func (t *transition) complete(failed bool) {
	c := t.c
	ops := c.program.Ops
	if c.program.GoesOn {
		failed, c.canceled, c.late = false, false, false
	}
	switch op, part := &ops[c.op], c.part+1; {
	case (failed && op.Kind != TryLock || c.canceled) && c.statement.running:
		c.op, c.part, c.statement.failed = c.endOfStatement(), 0, true
	case failed && op.Kind != TryLock || c.canceled:
		c.op, c.part = len(ops), 0
	case op.Kind == Get && part < len(op.Keys):
		c.part = part
	default:
		c.op, c.part = c.op+1, 0
	}
	if c.bypass != nil && !slices.ContainsFunc(ops[c.op:], readsSnapshot) {
		c.bypass = nil // states that differ only in unused lists are the same
	}
}

func readsSnapshot(op Op) bool { return op.Kind == Get || op.Kind == BatchGet || isScan(op) }

// start starts m as the state machine of the current call.
func (t *transition) start(m sm.Machine) {
	t.c.machine = m
	t.post(ports.Event{Kind: ports.EventStart})
	if t.c.canceled {
		t.post(ports.Event{Kind: ports.EventCancel})
	}
}

// collect handles the result of the current call's finished state machine.
func (t *transition) collect(m sm.Machine) {
	c := t.c
	if c.action != pessimistic.Done {
		r := t.result(m)
		t.drive(t.session().Next(&r))
		return
	}
	if m, reads := m.(interface{ Bypassed() lock.Bypass }); reads {
		c.bypass = c.bypass.With(m.Bypassed())
	}
	switch m := m.(type) {
	case *read.Get:
		var pairs []ports.KV
		if value, found := m.Value(); found {
			pairs = []ports.KV{{Key: []byte(c.program.Ops[c.op].Keys[c.part]), Value: value}}
		}
		t.finishRead(pairs, m.Failure())
	case *read.BatchGet:
		t.finishRead(m.Pairs(), m.Failure())
	case *read.ScanPage:
		t.finishPage(m)
	case *read.Timestamp:
		t.checkFailure("the request for a timestamp", m.Failure())
		c.history.lockTS = cmp.Or(m.TS(), c.start)
		t.complete(m.Failure().Failed())
	case *txn.Commit:
		t.complete(false)
	case *txn.Load:
		t.finishLoad(m)
	case *lock.Inquiry:
		t.finishInquiry(m)
	}
}

// value returns the value that the client writes.
func (c *client) value() string {
	if c.program.Value != "" {
		return c.program.Value
	}
	return tsName(c.start)
}

// readTS returns the timestamp at which the client reads from the stores.
func (c *client) readTS() ports.Timestamp {
	if c.session != nil {
		return c.session.ReadTS()
	}
	return c.start
}

// readLocally serves the current read from the write buffer and the locked versions, and returns the keys that must be
// read from the stores. It is idempotent.
func (t *transition) readLocally() []string {
	c := t.c
	op := &c.program.Ops[c.op]
	keys := op.Keys
	if op.Kind == Get {
		keys = keys[c.part : c.part+1]
	}
	return slices.DeleteFunc(slices.Clone(keys), func(k string) bool {
		buffered := c.history.buffers(k) && !c.history.sealed
		if buffered || c.session == nil {
			return buffered
		}
		value, state := t.session().Get([]byte(k))
		if state != buffer.Absent {
			o := observation{key: k, value: string(value), found: state == buffer.Present}
			c.history.readLocked(o, c.readTS())
			t.show(result{observation: o})
		}
		return state != buffer.Absent
	})
}

func (t *transition) get(op *Op) {
	switch keys := keyBytes(t.readLocally()); {
	case len(keys) == 0:
		t.complete(false)
	case op.Kind == Get:
		m := &read.Get{}
		m.Init(keys[0], t.c.readTS(), read.Options{Bypass: t.c.bypass}, deadline)
		t.start(m)
	default:
		m := &read.BatchGet{}
		m.Init(keys, t.c.readTS(), read.Options{Bypass: t.c.bypass}, deadline)
		t.start(m)
	}
}

// finishRead records the result of a read from the stores and completes the call.
func (t *transition) finishRead(pairs []ports.KV, f *sm.Failure) {
	t.checkFailure("a read", f)
	if !f.Failed() {
		for _, k := range t.readLocally() {
			o := observe(k, pairs)
			o.at = t.c.readTS()
			t.c.history.read(o, o.at)
			t.show(result{observation: o})
		}
	}
	t.complete(f.Failed())
}

// commit starts the state machine that commits or rolls back the transaction.
func (t *transition) commit(p txn.Params) {
	c := t.c
	p.StartTS, p.Deadline, p.Fast, p.Causal = c.start, deadline, c.program.Fast, c.program.Causal
	p.Bounded, p.NoPush = c.program.Bounds > 0, c.program.BlockReaders
	if c.program.restartable {
		p.Restartable, p.Began = true, currentTime
	}
	if c.program.shared {
		p.Shared, p.FailOnLock, p.AbortAt = true, true, abortAt
	}
	if c.program.CommitWithin {
		p.Within = commitWithin
	}
	if c.program.Expires {
		p.Expiry = c.start.Physical() + leap
	}
	if c.program.Serializable {
		p.Reads, p.ConflictKey = c.history.readSet(), []byte(c.program.conflictKey)
	}
	m := &txn.Commit{}
	m.Init(p)
	c.history.setCommitKeys(m.Primary(), m.Locked())
	t.start(m)
}

// grantBound resumes a commit that asks for a bound on its timestamp.
func (t *transition) grantBound(m *txn.Commit) {
	h := &t.c.history
	at, asks := m.AsksBound()
	if !asks {
		return
	}
	if h.bounds < t.c.program.Bounds && at > h.bound {
		h.bounds, h.bound = h.bounds+1, at
	}
	m.Bound(h.bound)
	t.post(ports.Event{Kind: ports.EventStart})
}

// recordOutcome records a commit's outcome once the commit returns to its caller. Contention is not an outcome, because
// the session continues.
func (t *transition) recordOutcome(m *txn.Commit) {
	c := t.c
	if c.answered || !m.Answered() || len(m.Contention().Keys) > 0 {
		return
	}
	o := m.Outcome()
	c.answered, c.outcome, c.commitTS = true, o.Kind, o.CommitTS
	if c.program.Expires && o.Kind == txn.Committed && o.ValidatedAt.Physical() > c.start.Physical() {
		t.report("the reads were validated after the data had expired")
	}
	if o.Kind == txn.Aborted && c.action != pessimistic.Rollback {
		t.checkFailure("the commit", &o.Failure)
	}
}

// checkFailure checks that the configuration can explain a failure. If that depends on other clients, it records the
// failure in the edge for [Explorer.checkUnexplainedFailure].
func (t *transition) checkFailure(what string, f *sm.Failure) {
	c := t.c
	switch {
	case !f.Failed(), c.canceled, c.late, f.Code == sm.FailDeadline && c.program.shared:
	case f.Code == sm.FailAssertion && c.program.Bounds > 0 && c.history.bounds == c.program.Bounds:
	case f.Code == sm.FailTxnTooOld:
		t.recordTooOld()
	case f.Code == sm.FailKeyExists && len(c.history.absent) > 0:
	case f.Code == sm.FailConflict:
		t.recordConflict()
		if c.program.Serializable && c.history.sealed || c.program.shared {
			t.edge.gaveWayTo, t.edge.failsOnLock = f.Wait.Holder, c.program.shared
		}
	case f.Code == sm.FailTxnAborted:
		// An abort is expected if the transaction has abandoned a primary. Another client that meets a lock under the former
		// primary rolls that lock back as stale. The rollback also removes a later lock of that key with the same
		// for_update_ts.
		t.edge.aborted = c.primaries < 2
	case f.Code != sm.FailLocked || c.program.Ops[c.op].Kind != TryLock:
		t.report(fmt.Sprintf("%s failed for no good reason (%s): %s", what, f.Code, f.Text))
	}
}

// recordTooOld records that a call has failed because of the transaction's time limit.
func (t *transition) recordTooOld() {
	if !t.c.program.hasTimeLimit() {
		t.report("a call failed as too old, although the transaction has no time limit")
	}
	t.edge.tooOld = t.c.start
}

// recordConflict records that a call has failed with a write conflict.
func (t *transition) recordConflict() {
	c := t.c
	before := &c.history.view
	if c.statement.running {
		before = &c.statement.outer
	}
	t.edge.conflict, t.edge.claimedAbsent = before.horizon(c.start), nil
	if c.program.Serializable && c.history.sealed {
		t.edge.conflict = c.start // the commit also validates the reads of discarded statement runs
		t.edge.claimedAbsent = c.history.claimedAbsent()
	}
	if t.edge.conflict == ports.MaxTimestamp && slices.ContainsFunc(c.program.Ops[:c.op], isScan) {
		t.edge.conflict = c.start // a scan reads without a lock, even if it returns only the transaction's own writes
	}
	if c.op < len(c.program.Ops) {
		if o, _ := c.lockOptions(); o.At != 0 {
			t.edge.conflict = o.At // a lock call at a given timestamp conflicts with commits above it, whatever was read before
			held := func(k string) bool { return slices.Contains(c.history.locked, k) }
			// If a key is locked already, any other transaction's commit may have raised its lock's for_update_ts above o.At.
			if slices.ContainsFunc(c.program.Ops[c.op].Keys, held) {
				t.edge.conflict = c.start
			}
		}
	}
}

func keyBytes(keys []string) [][]byte {
	var list [][]byte
	for _, k := range keys {
		list = append(list, []byte(k))
	}
	return list
}
