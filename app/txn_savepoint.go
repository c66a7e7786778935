package app

import (
	"iter"

	"github.com/tikvx/tikvx/core/buffer"
)

// Savepoint is a point in a transaction to which its writes can be rolled back.
type Savepoint struct {
	txn   *Txn
	point buffer.Savepoint
	// assertions is nil unless the transaction has the option [Assertions].
	assertions *buffer.Savepoint
	err        error
}

// Savepoint returns a savepoint at the transaction's current state. If the transaction cannot be used now, the
// savepoint's methods return the error.
func (t *Txn) Savepoint() Savepoint {
	const op = "savepoint"
	if err := t.checkNotPipelined(op, "Savepoint"); err != nil {
		return Savepoint{err: err}
	}
	if err := t.enterWrite(op); err != nil {
		return Savepoint{err: err}
	}
	defer t.guard.leaveWrite()
	s := Savepoint{txn: t, point: t.buffer.Savepoint()}
	if t.hasAssertionLevel() {
		assertions := t.ensureChecks().assertions.Savepoint()
		s.assertions = &assertions
	}
	return s
}

// Rollback undoes all writes since the savepoint, and invalidates all later savepoints. The savepoint itself stays
// valid, and can be rolled back to again. Locks stay, and so do assertions without the option [Assertions].
func (s Savepoint) Rollback() error {
	return s.apply("roll back to savepoint", (*buffer.Buffer).RollbackTo)
}

// Release keeps the writes since the savepoint, and invalidates the savepoint and all later ones, whose methods then
// fail with [ErrMisuse]. Releasing is optional: released or not, a savepoint keeps overwritten values in memory only as
// long as the application refers to it.
func (s Savepoint) Release() error { return s.apply("release savepoint", (*buffer.Buffer).Release) }

// Writes returns a sequence of the keys that the transaction has written, deleted or marked since the savepoint, with
// their newest entries; see [Txn.Writes]. Writes that a rollback has undone are not among them. The time of a loop
// depends on the number of these keys, not on the size of the transaction.
func (s Savepoint) Writes() iter.Seq2[Write, error] {
	const op = "writes since savepoint"
	if err := s.check(op); err != nil {
		return func(yield func(Write, error) bool) { yield(Write{}, err) }
	}
	t := s.txn
	return func(yield func(Write, error) bool) {
		changes, err := freezeBuffer(t, op, func() (buffer.Changes, buffer.Refusal) { return t.buffer.Since(s.point) })
		if err != nil {
			yield(Write{}, err)
			return
		}
		changes.All(func(e buffer.Entry) bool { return t.yieldWrite(op, e, false, yield) })
	}
}

// Before returns a sequence of the transaction's writes as they were at the savepoint; see [Txn.Writes]. A statement
// reads them instead of the current writes, so that it does not see its own changes. [Write].Locked describes the
// current state, since savepoints do not affect locks.
func (s Savepoint) Before(opts ...ScanOption) iter.Seq2[Write, error] {
	const op = "writes before savepoint"
	if err := s.check(op); err != nil {
		return func(yield func(Write, error) bool) { yield(Write{}, err) }
	}
	return s.txn.scanBuffer(op, opts, func() (buffer.View, buffer.Refusal) { return s.txn.buffer.ViewAt(s.point) })
}

// check returns an error if the savepoint belongs to no transaction.
func (s *Savepoint) check(op string) error {
	if s.txn != nil || s.err != nil {
		return s.err
	}
	return misuse(op, "savepoint", "of no transaction")
}

// apply performs a rollback or a release. Neither may invalidate the savepoint of the running statement.
func (s *Savepoint) apply(op string, change func(*buffer.Buffer, buffer.Savepoint) buffer.Refusal) error {
	if err := s.check(op); err != nil {
		return err
	}
	if err := s.txn.enterWrite(op); err != nil {
		return err
	}
	defer s.txn.leaveWrite()
	if running := s.txn.statement.Load(); running != nil && s.point.Before(running.writes) {
		return misuse(op, "savepoint", "older than the Statement that runs")
	}
	result := change(&s.txn.buffer, s.point)
	if result == buffer.Accepted && s.assertions != nil {
		result = change(&s.txn.checks.assertions, *s.assertions)
	}
	return s.txn.bufferError(op, nil, nil, result)
}
