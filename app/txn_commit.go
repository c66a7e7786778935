package app

import (
	"bytes"
	"context"
	"errors"

	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// Commit commits the transaction and ends it, whatever it returns. On an error [OutcomeOf] returns what became of it.
// When ctx ends before the commit may have been decided, the transaction is aborted; afterwards the call only stops
// waiting, and the outcome is [Unknown].
func (t *Txn) Commit(ctx context.Context) (_ Commit, err error) {
	const op = "commit"
	defer t.snapshot.client.observe(&ctx, &err, op, 0, t.snapshot.options.cost).end(&err)
	if t.managed {
		return Commit{}, misuse(op, "transaction", "Update ends it")
	}
	if ctx == nil {
		return Commit{}, misuse(op, "context", "nil")
	}
	if t.statement.Load() != nil {
		return Commit{}, misuse(op, "transaction", "it is running a Statement")
	}
	var o txn.Outcome
	return t.commit(ctx, op, t.snapshot.client.deadline(ctx), &o)
}

// commit commits, and leaves in o what Update's policy has to know.
func (t *Txn) commit(ctx context.Context, op string, deadline ports.Instant, o *txn.Outcome) (Commit, error) {
	c := t.snapshot.client
	if e := t.gate.write(); e != entered {
		return Commit{}, t.uncommitted(ctx, op, e)
	}
	if t.statement.Load() != nil { // in a goroutine that was left behind
		t.gate.leaveWrite()
		return Commit{}, t.uncommitted(ctx, op, occupied)
	}
	defer t.hold.releaseAsync()
	t.pipe.beginFinish()
	empty := t.buffer.Len() == 0 && t.checks.empty() && query(t.locks, (*pessimistic.Session).Len) == 0 && !t.pipe.begun()
	if empty && t.pipe.checkCommittable(op) == nil && t.doomed(op) == nil { // otherwise writes may have been refused
		o.Kind = txn.Committed
		t.gate.end(Committed)
		return t.report(Commit{}), nil
	}
	commit, err := t.carryOut(ctx, op, deadline, o)
	t.pipe.chargeCall(ctx)
	if c.hooks != nil {
		keys, bytes := t.writeTotals()
		c.ended(ctx, CommitEnd{Outcome: OutcomeOf(err), Commit: commit, Keys: keys, Bytes: bytes, Err: err})
	}
	return commit, err
}

// carryOut commits a transaction that has something to commit.
func (t *Txn) carryOut(ctx context.Context, op string, deadline ports.Instant, o *txn.Outcome) (Commit, error) {
	if err := t.readyCommit(ctx, op); err != nil {
		o.Kind = txn.Aborted
		t.gate.end(Aborted)
		t.unlock(ctx)
		return Commit{}, err
	}
	if t.pipe.begun() {
		return t.pipe.commit(ctx, op, o)
	}
	if err := t.pipe.checkCommittable(op); err != nil { // writes may have been refused
		o.Kind = txn.Aborted
		t.gate.end(Aborted)
		return Commit{}, err
	}
	t.splitRegions(ctx, op, deadline)
	var mode CommitMode
	var err error
	if t.locks != nil {
		mode, err = t.commitPessimistic(ctx, op, deadline, o)
	} else {
		mode, err = t.decide(ctx, op, deadline, o, &commitRun{locks: t.checks.locks()})
	}
	t.gate.end(OutcomeOf(err))
	if err != nil {
		return Commit{}, err
	}
	return t.report(Commit{TS: o.CommitTS, Mode: mode}), nil
}

// uncommitted returns the error of a commit that did not begin, because another call uses the transaction or has ended
// it. The outcome is that of the other call. A transaction of Update is committed by Update alone, and so is given up
// here.
func (t *Txn) uncommitted(ctx context.Context, op string, e entry) error {
	err := t.refuse(op, e)
	if t.managed {
		t.gate.discard()
		t.hold.releaseAsync()
		t.unlock(ctx)
	}
	err.Outcome = t.gate.outcome()
	return err
}

// commitRun is what one run of the commit machine needs beside the write buffer.
type commitRun struct {
	locks txn.Locks
	// flushed is what a pipelined transaction has locked.
	flushed *txn.Flushed
	// abort rolls back what an earlier run has prewritten.
	abort bool
	// contention is set to the keys that a pessimistic transaction has to lock before another run.
	contention txn.Contention
}

// decide runs the commit's machine. After a contention nothing is decided, and there is no error.
func (t *Txn) decide(
	ctx context.Context, op string, deadline ports.Instant, o *txn.Outcome, r *commitRun,
) (CommitMode, error) {
	c, flushed := t.snapshot.client, r.flushed
	begin, pace := c.driver.Now(), int(c.pace.Load())
	t.recordWrites(&t.buffer, r.locks.Keys)
	operation := poolsOf(c).commits.Op()
	operation.Machine.Init(txn.Params{
		StartTS: t.start, Began: t.began, View: t.buffer.View(), Locks: r.locks, Deadline: c.beyond(ctx, deadline),
		Leaves: deadline, Attributes: t.snapshot.options.attributes,
		Fast: !t.commits.twoPhaseOnly && c.fast(ctx), Causal: t.commits.causal,
		CommitAfter: t.commits.after, FailOnLock: t.commits.failOnLock, Check: t.commits.check != nil, Flushed: flushed,
		Pace: pace, Abort: r.abort,
	})
	run := runCommit(ctx, t, operation)
	commitResult(&operation.Machine, run, o)
	if o.Pace != pace && o.Pace > 0 {
		c.pace.Store(int32(o.Pace))
	}
	if r.contention = operation.Machine.Contention(); len(r.contention.Keys) > 0 {
		operation.Release()
		return 0, nil
	}
	var primary []byte
	if o.Kind == txn.Unknown {
		primary = bytes.Clone(operation.Machine.Primary())
	}
	if o.Kind == txn.Unknown && flushed == nil {
		c.resolveLater(t, primary, operation.Machine.Locked())
	}
	operation.Release()
	mode := commitModes[o.Mode]
	if o.Kind == txn.Unknown && c.settings.fastCommits && t.inquire(ctx, primary, deadline, o) {
		mode = ModeUnknown
	}
	outcome := commitOutcome(o.Kind)
	t.noteOutcome(outcome, o.CommitTS, begin)
	if outcome == Committed {
		return mode, nil
	}
	e := failed(ctx, op, outcome, run, &o.Failure)
	e.StartTS, e.primary, e.keyspace = t.start, primary, t.snapshot.client.space()
	return 0, e
}

// noteOutcome reports the end of a commit that began at an instant to the record and the observer.
func (t *Txn) noteOutcome(outcome Outcome, commitTS ports.Timestamp, begin ports.Instant) {
	c := t.snapshot.client
	t.recordOutcome(outcome, commitTS)
	keys, _ := t.writeTotals()
	c.committed(outcome, keys, c.driver.Now().Sub(begin))
}

// commitResult sets o to what a commit came to, also when it did not run to its answer:
// nothing is known then, unless what decides it had not been sent.
func commitResult(m *txn.Commit, run error, o *txn.Outcome) {
	switch {
	case run == nil:
		*o = m.Outcome()
	case m.Committing():
		*o = txn.Outcome{Kind: txn.Unknown}
	default:
		*o = txn.Outcome{Kind: txn.Aborted}
	}
}

// commitPessimistic locks what the commit needs and commits, as [pessimistic.Session.Commit] decides.
func (t *Txn) commitPessimistic(
	ctx context.Context, op string, deadline ports.Instant, o *txn.Outcome,
) (CommitMode, error) {
	defer t.unlock(ctx) // what no commit machine has taken over
	c := t.snapshot.client
	if f := t.locks.lost.Load(); f != nil {
		return 0, t.notLocked(t.lockError(ctx, op, nil, f), o)
	}
	if err := c.hold(op); err != nil {
		return 0, t.notLocked(err, o)
	}
	defer c.driver.Leave()
	call := t.newLockCall(ctx, op, deadline, &lockSettings{noWait: t.commits.failOnLock})
	call.outcome = o
	done := call.run(func(s *pessimistic.Session) pessimistic.Action {
		return s.Commit(&t.buffer, &t.commitChecks().assertions)
	})
	if done.Verdict == pessimistic.OK {
		return call.mode, call.err
	}
	if call.undecided != 0 {
		t.noteOutcome(Aborted, 0, call.undecided)
	}
	return 0, t.notLocked(call.errorOf(&done.End), o)
}

// commit runs the commit machine for an action.
func (c *lockCall) commit(a *pessimistic.Action) (_ pessimistic.Result, err error) {
	t := c.txn
	a.Locks.Late, a.Locks.Claims = a.Locks.Late || t.locks.late.Load(), t.checks.assertions.View()
	c.sent = t.began // a heartbeat that starts again does not know when the last one was sent
	run := commitRun{locks: a.Locks, abort: a.Kind == pessimistic.Rollback}
	c.undecided = t.snapshot.client.driver.Now()
	if c.mode, err = t.decide(c.ctx, c.op, c.deadline, c.outcome, &run); run.contention.Keys == nil {
		c.undecided = 0
	}
	return pessimistic.Result{Contention: run.contention}, err
}

// notLocked turns the error of a lock that the commit needs into that of the commit.
func (t *Txn) notLocked(err error, o *txn.Outcome) error {
	*o = txn.Outcome{Kind: txn.Aborted}
	if t.again != nil && errors.Is(err, t.again.err) {
		*o = t.again.outcome
	}
	var e *Error
	if errors.As(err, &e) {
		e.Outcome = Aborted
		if e.Code == ErrLocked { // by FailOnLock
			e.Code, o.Failure.Code = ErrConflict, sm.FailConflict
		}
	}
	return err
}
