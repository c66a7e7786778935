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

// Commit commits the transaction. The transaction is finished afterwards, even if Commit fails; [OutcomeOf] returns the
// outcome of an error. If ctx is done before a request that can commit the transaction was sent, the transaction is
// aborted. If ctx is done later, the call only stops waiting, and the outcome is [Unknown].
func (t *Txn) Commit(ctx context.Context) (_ Commit, err error) {
	const op = "commit"
	defer t.snapshot.client.observe(&ctx, &err, op, 0, t.snapshot.options.cost).end(&err)
	if t.managed {
		return Commit{}, misuse(op, "transaction", "Update commits or rolls it back")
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

// commit commits the transaction, and stores the detailed outcome in o for the caller's retry policy.
func (t *Txn) commit(ctx context.Context, op string, deadline ports.Instant, o *txn.Outcome) (Commit, error) {
	c := t.snapshot.client
	if e := t.guard.enterWrite(); e != guardOK {
		return Commit{}, t.rejectCommit(ctx, op, e)
	}
	if t.statement.Load() != nil { // a goroutine that outlived Update's function runs a Statement
		t.guard.leaveWrite()
		return Commit{}, t.rejectCommit(ctx, op, guardBusy)
	}
	defer t.gcHold.releaseAsync()
	t.flusher.beginFinish()
	empty := t.buffer.Len() == 0 && t.checks.empty() && withSession(t.locks, (*pessimistic.Session).Len) == 0 &&
		!t.flusher.hasStarted()
	// A failed transaction is not committed as empty: its buffer may be empty only because writes were rejected.
	if empty && t.flusher.checkCommittable(op) == nil && t.checkCommittable(op) == nil {
		o.Kind = txn.Committed
		t.guard.finish(Committed)
		return t.reportResult(Commit{}), nil
	}
	commit, err := t.commitNonEmpty(ctx, op, deadline, o)
	t.flusher.chargeCall(ctx)
	if c.hooks != nil {
		keys, bytes := t.writeTotals()
		c.notifyCommit(ctx, CommitEnd{Outcome: OutcomeOf(err), Commit: commit, Keys: keys, Bytes: bytes, Err: err})
	}
	return commit, err
}

// commitNonEmpty commits a transaction that has writes, locks or checks. The caller has entered the guard as a writer.
func (t *Txn) commitNonEmpty(ctx context.Context, op string, deadline ports.Instant, o *txn.Outcome) (Commit, error) {
	if err := t.checkCommitCall(ctx, op); err != nil {
		o.Kind = txn.Aborted
		t.guard.finish(Aborted)
		t.releaseLocks(ctx)
		return Commit{}, err
	}
	if t.flusher.hasStarted() {
		return t.flusher.commit(ctx, op, o)
	}
	if err := t.flusher.checkCommittable(op); err != nil { // writes may have been rejected
		o.Kind = txn.Aborted
		t.guard.finish(Aborted)
		return Commit{}, err
	}
	t.splitRegions(ctx, op, deadline)
	var mode CommitMode
	var err error
	if t.locks != nil {
		mode, err = t.commitPessimistic(ctx, op, deadline, o)
	} else {
		mode, err = t.runCommit(ctx, op, deadline, o, &commitAttempt{locks: t.checks.locks()})
	}
	t.guard.finish(OutcomeOf(err))
	if err != nil {
		return Commit{}, err
	}
	return t.reportResult(Commit{TS: o.CommitTS, Mode: mode}), nil
}

// rejectCommit returns the error of a commit that could not begin, because another call is using the transaction or has
// finished it. The error carries the outcome stored in the guard. Update does not try to commit twice, so rejectCommit
// rolls a managed transaction back.
func (t *Txn) rejectCommit(ctx context.Context, op string, e guardResult) error {
	err := t.guardError(op, e)
	if t.managed {
		t.guard.forceAbort()
		t.gcHold.releaseAsync()
		t.releaseLocks(ctx)
	}
	err.Outcome = t.guard.outcome()
	return err
}

// commitAttempt holds the inputs of one run of the commit machine, apart from the write buffer, and one result.
type commitAttempt struct {
	locks txn.Locks
	// flushed describes the locks of a pipelined transaction, and is nil otherwise.
	flushed *txn.Flushed
	// abort makes the machine roll back the keys that an earlier attempt has prewritten.
	abort bool
	// contention returns the keys that a pessimistic transaction must lock before the next attempt.
	contention txn.Contention
}

// driveCommit runs the commit machine once. If the attempt ends with r.contention set, the outcome is still open and
// the error is nil.
func (t *Txn) runCommit(
	ctx context.Context, op string, deadline ports.Instant, o *txn.Outcome, r *commitAttempt,
) (CommitMode, error) {
	c, flushed := t.snapshot.client, r.flushed
	begin, concurrency := c.driver.Now(), int(c.commitConcurrency.Load())
	t.recordWrites(&t.buffer, r.locks.Keys)
	operation := poolsOf(c).commits.Op()
	operation.Machine.Init(txn.Params{
		StartTS: t.startTS, Began: t.began, View: t.buffer.View(), Locks: r.locks, Deadline: c.cleanupDeadline(ctx, deadline),
		Leaves: deadline, Attributes: t.snapshot.options.attributes,
		Fast: !t.commitOpts.twoPhaseOnly && c.canFastCommit(ctx), Causal: t.commitOpts.causal,
		CommitAfter: t.commitOpts.after, FailOnLock: t.commitOpts.failOnLock, Check: t.commitOpts.checkTS != nil,
		Flushed: flushed, Pace: concurrency, Abort: r.abort,
	})
	runErr := driveCommit(ctx, t, operation)
	commitResult(&operation.Machine, runErr, o)
	if o.Pace != concurrency && o.Pace > 0 {
		c.commitConcurrency.Store(int32(o.Pace))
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
		c.resolveInBackground(t, primary, operation.Machine.Locked())
	}
	operation.Release()
	mode := commitModes[o.Mode]
	if o.Kind == txn.Unknown && c.settings.fastCommits && t.resolveUnknown(ctx, primary, deadline, o) {
		mode = ModeUnknown
	}
	outcome := commitOutcome(o.Kind)
	t.reportOutcome(outcome, o.CommitTS, begin)
	if outcome == Committed {
		return mode, nil
	}
	e := failed(ctx, op, outcome, runErr, &o.Failure)
	e.StartTS, e.primary, e.keyspace = t.startTS, primary, t.snapshot.client.space()
	return 0, e
}

// reportOutcome reports a commit's outcome to the audit record and the observer. begin is the start of the commit.
func (t *Txn) reportOutcome(outcome Outcome, commitTS ports.Timestamp, begin ports.Instant) {
	c := t.snapshot.client
	t.recordOutcome(outcome, commitTS)
	keys, _ := t.writeTotals()
	c.observeCommit(outcome, keys, c.driver.Now().Sub(begin))
}

// commitResult stores the commit machine's outcome in o. If the machine was interrupted (runErr is not nil), the
// outcome is unknown if a request that can commit the transaction may have been applied, and aborted otherwise.
func commitResult(m *txn.Commit, runErr error, o *txn.Outcome) {
	switch {
	case runErr == nil:
		*o = m.Outcome()
	case m.Committing():
		*o = txn.Outcome{Kind: txn.Unknown}
	default:
		*o = txn.Outcome{Kind: txn.Aborted}
	}
}

// commitPessimistic acquires the locks that the commit still needs, and commits. [pessimistic.Session.Commit] chooses
// the steps.
func (t *Txn) commitPessimistic(
	ctx context.Context, op string, deadline ports.Instant, o *txn.Outcome,
) (CommitMode, error) {
	defer t.releaseLocks(ctx) // releases the locks that no commit machine has taken over
	c := t.snapshot.client
	if f := t.locks.lost.Load(); f != nil {
		return 0, t.abortBeforeCommit(t.lockError(ctx, op, nil, f), o)
	}
	if err := c.enterLockCall(op); err != nil {
		return 0, t.abortBeforeCommit(err, o)
	}
	defer c.driver.Leave()
	call := t.newLockCall(ctx, op, deadline, &lockSettings{noWait: t.commitOpts.failOnLock})
	call.outcome = o
	done := call.run(func(s *pessimistic.Session) pessimistic.Action {
		return s.Commit(&t.buffer, &t.ensureChecks().assertions)
	})
	if done.Verdict == pessimistic.OK {
		return call.mode, call.err
	}
	if call.contendedAt != 0 {
		t.reportOutcome(Aborted, 0, call.contendedAt)
	}
	return 0, t.abortBeforeCommit(call.errorOf(&done.End), o)
}

// commit performs a Commit or Rollback action by running the commit machine.
func (c *lockCall) commit(a *pessimistic.Action) (_ pessimistic.Result, err error) {
	t := c.txn
	a.Locks.Late, a.Locks.Claims = a.Locks.Late || t.locks.relockInFlight.Load(), t.checks.assertions.View()
	c.lockedAt = t.began // a restarted heartbeat does not know when the TTL was last extended
	attempt := commitAttempt{locks: a.Locks, abort: a.Kind == pessimistic.Rollback}
	c.contendedAt = t.snapshot.client.driver.Now()
	if c.mode, err = t.runCommit(c.ctx, c.op, c.deadline, c.outcome, &attempt); attempt.contention.Keys == nil {
		c.contendedAt = 0
	}
	return pessimistic.Result{Contention: attempt.contention}, err
}

// abortBeforeCommit converts an error in acquiring the commit's locks into the error of an aborted commit, and sets o
// accordingly.
func (t *Txn) abortBeforeCommit(err error, o *txn.Outcome) error {
	*o = txn.Outcome{Kind: txn.Aborted}
	if t.retry != nil && errors.Is(err, t.retry.err) {
		*o = t.retry.outcome
	}
	var e *Error
	if errors.As(err, &e) {
		e.Outcome = Aborted
		if e.Code == ErrLocked { // caused by FailOnLock
			e.Code, o.Failure.Code = ErrConflict, sm.FailConflict
		}
	}
	return err
}
