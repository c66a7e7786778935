package app

import (
	"cmp"
	"context"
	"errors"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/ports"
)

// Statement runs fn as one step of a [Pessimistic] transaction, with fair locking: the store gives a key to the
// transaction that waits for it there, and no other one can take it in between. Waiters are served in the order that
// [Txn.Lock] describes.
//
// When [Txn.Lock] or [Txn.GetForUpdate] finds in fn that the key has been changed since fn has read, it keeps the lock
// and fails with [ErrConflict]. Then fn's writes are undone and it runs again, whatever it has returned. It reads newer
// data, and has the locks that it took before, so that it is not overtaken again. This goes on until ctx ends, or
// without a deadline there, for as long as [WithDefaultTimeout] says. fn may therefore be called several times and
// should have no effects but those of the transaction. For reads before the statement, see below.
//
// When Statement returns, locks that the last run did not ask for are released. The first lock of the transaction stays
// if it has others, since those refer to it. After an error or a panic of fn its writes and assertions are undone, and
// all locks that only it has taken are released; the transaction can go on, and has read what fn has seen. The error
// is returned as it is. A first lock that was released is taken again by the commit, as [Txn.Lock] describes.
//
// If the transaction has read something before the statement, it returns to that read timestamp afterwards. What the
// program knows from there may be out of date in fn: use GetForUpdate or [ReturnValues] for keys that are to be
// changed. To lock a key without its value, or to write it without a lock, is a conflict of the whole transaction if
// the key was changed since that timestamp. [Client.Update] runs the transaction again then.
//
// A store keeps a waiting request for a second at most. Until the next request arrives, a few round trips later, a
// transaction of another client can overtake the statement.
//
// Calls of Lock with several keys are not fair, nor is any call while a store is older than TiKV 7.2. A statement
// inside a statement is [ErrMisuse], and so is the end of the transaction in fn, or a rollback to an older savepoint.
func (t *Txn) Statement(ctx context.Context, fn func(context.Context) error) (err error) {
	const op = "statement"
	c := t.snapshot.client
	defer c.observe(&ctx, &err, op, 0, t.snapshot.options.cost).end(&err)
	if fn == nil {
		return misuse(op, "function", "nil")
	}
	if err := t.checkNotPipelined(op, "Statement"); err != nil {
		return err
	}
	if t.locks == nil {
		return misuse(op, "transaction", "Statement without Pessimistic")
	}
	if err := c.ready(ctx, op, txnKeys); err != nil {
		return err
	}
	s := &statement{txn: t, op: op, deadline: c.deadline(ctx)}
	if err := s.begin(ctx); err != nil {
		return err
	}
	for again := true; again; {
		again, err = s.endRun(ctx, s.call(ctx, fn))
	}
	return err
}

// statement is a Statement that runs. [pessimistic.Session] decides about its locks and runs; this type undoes its
// writes and keeps its errors. Like all that belongs to a transaction it is used within the gate.
type statement struct {
	txn      *Txn
	op       string
	deadline ports.Instant
	// writes and assertions are what the transaction had before.
	writes, assertions buffer.Savepoint
	// failure is why the current run cannot succeed.
	failure error
	runs    int
}

func (s *statement) begin(ctx context.Context) error {
	t := s.txn
	if err := t.enter(s.op); err != nil {
		return err
	}
	defer t.gate.leaveWrite()
	if t.statement.Load() != nil {
		return misuse(s.op, "transaction", "it is running another Statement")
	}
	if _, err := s.step(ctx, (*pessimistic.Session).BeginStatement); err != nil {
		return err
	}
	s.writes, s.assertions = t.buffer.Savepoint(), t.commitChecks().assertions.Savepoint()
	t.statement.Store(s)
	return nil
}

// step runs a call of the session. The error is that of an action, or says that the transaction has ended.
func (s *statement) step(
	ctx context.Context, begin func(*pessimistic.Session) pessimistic.Action,
) (pessimistic.Verdict, error) {
	call := s.txn.newLockCall(ctx, s.op, s.deadline, &lockSettings{})
	done := call.run(begin)
	if done.Verdict == pessimistic.Ended {
		return done.Verdict, refused(s.op, ErrFinished, "", "")
	}
	return done.Verdict, call.err
}

// call runs fn. After a panic, which goes on, nothing of the statement is left.
func (s *statement) call(ctx context.Context, fn func(context.Context) error) error {
	returned := false
	defer func() {
		if !returned && s.enter(ctx) == nil {
			defer s.txn.leaveLocking(ctx)
			s.undo()
			s.txn.statement.Store(nil)
			_, _ = s.step(ctx, (*pessimistic.Session).AbortStatement) // a release does not fail
		}
	}()
	err := fn(ctx)
	returned = true
	return err
}

// endRun takes the error of a run, and reports whether another one follows. Otherwise the statement is over.
func (s *statement) endRun(ctx context.Context, err error) (bool, error) {
	if refusal := s.enter(ctx); refusal != nil {
		return false, cmp.Or(err, refusal)
	}
	defer s.txn.leaveLocking(ctx)
	verdict, failure := s.step(ctx, func(session *pessimistic.Session) pessimistic.Action {
		return session.EndStatement(err == nil)
	})
	last := s.failure
	s.runs, s.failure = s.runs+1, nil
	if verdict != pessimistic.OK {
		s.undo()
	}
	if verdict == pessimistic.Rerun {
		return true, nil
	}
	s.txn.statement.Store(nil)
	switch {
	case failure != nil:
		return false, after(failure, s.runs, last)
	case last != nil && !errors.Is(err, last):
		return false, last
	}
	return false, err
}

// enter enters the gate after a run. If the transaction has ended, or is used by a call that fn has left behind, the
// statement ends. The transaction cannot go on then, since the writes can neither be undone nor completed.
func (s *statement) enter(ctx context.Context) error {
	t := s.txn
	e := t.gate.write()
	if e == entered {
		return nil
	}
	t.statement.Store(nil)
	if e == occupied {
		t.gate.discard()
		t.hold.releaseAsync()
		t.unlock(ctx)
	}
	return t.refuse(s.op, e)
}

func (s *statement) undo() {
	s.txn.buffer.RollbackTo(s.writes)
	s.txn.checks.assertions.RollbackTo(s.assertions)
}
