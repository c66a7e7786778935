package app

import "github.com/tikvx/tikvx/core/buffer"

// Savepoint is a point in a transaction to which its writes can be rolled back.
type Savepoint struct {
	txn   *Txn
	point buffer.Savepoint
	err   error
}

// Savepoint returns a savepoint at the transaction's current state. If the transaction cannot be used now, the
// savepoint's Rollback returns the error.
func (t *Txn) Savepoint() Savepoint {
	const op = "savepoint"
	if err := t.checkNotPipelined(op, "Savepoint"); err != nil {
		return Savepoint{err: err}
	}
	if err := t.enterWrite(op); err != nil {
		return Savepoint{err: err}
	}
	defer t.guard.leaveWrite()
	return Savepoint{txn: t, point: t.buffer.Savepoint()}
}

// Rollback undoes all writes since the savepoint, and invalidates all later savepoints. The savepoint itself stays
// valid, and can be rolled back to again.
func (s Savepoint) Rollback() error {
	const op = "roll back to savepoint"
	if s.txn == nil {
		if s.err != nil {
			return s.err
		}
		return misuse(op, "savepoint", "of no transaction")
	}
	if err := s.txn.enterWrite(op); err != nil {
		return err
	}
	defer s.txn.guard.leaveWrite()
	if running := s.txn.statement.Load(); running != nil && s.point.Before(running.writes) {
		return misuse(op, "savepoint", "older than the Statement that runs")
	}
	return s.txn.bufferError(op, nil, nil, s.txn.buffer.RollbackTo(s.point))
}
