package txn

import (
	"bytes"
	"strings"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// failureOf says what a key error means to the transaction that met it, when it is
// not one that the machines handle themselves.
func failureOf(e *ports.KeyError) sm.Failure {
	f := sm.Failure{KeyError: e.Clone()}
	switch e.Kind {
	case ports.KeyWriteConflict:
		f.Code = sm.FailConflict
		if e.Reason == ports.ConflictSelfRolledBack {
			f.Code = sm.FailTxnAborted
		}
	case ports.KeyAlreadyExists:
		f.Code = sm.FailKeyExists
	case ports.KeyDeadlock:
		f.Code = sm.FailDeadlock
	case ports.KeyRetryable, ports.KeyTxnLockNotFound:
		// TiKV gave this transaction up; another run may succeed.
		f.Code = sm.FailTxnAborted
	case ports.KeyErrorOther, ports.KeyAbort:
		f.Code, f.Text = sm.FailRejected, "TiKV aborted the request"
		if strings.Contains(e.Text, "PessimisticLockNotFound") || strings.Contains(e.Text, "PessimisticLockRolledBack") {
			// Only the text shows that a lock was lost, and its key written since, or that the transaction was ended.
			f.Code, f.Text = sm.FailTxnAborted, "a lock was lost"
		}
		if strings.Contains(e.Text, "LockTypeNotMatch") {
			f.Code, f.Text = sm.FailTxnAborted, "a late request of the transaction has left another kind of lock"
		}
		if strings.Contains(e.Text, "use Op::SharedLock to prewrite on a shared lock") {
			f.Code, f.Text = sm.FailTxnAborted, "a call that has failed has left a shared lock on a key that was written"
		}
	case ports.KeyAssertionFailed:
		f.Code = sm.FailAssertion
		if e.Assertion == ports.AssertNotExist {
			f.Code = sm.FailKeyExists // unless the transaction has asserted it: see writes.blame
		}
	case ports.KeyErrorNone, ports.KeyLocked, ports.KeyCommitTSExpired, ports.KeyTxnNotFound,
		ports.KeyCommitTSTooLarge, ports.KeyPrimaryMismatch:
		f.Code, f.Text = sm.FailProtocol, "a key error that does not belong to the request"
	default:
		f.Code, f.Text = sm.FailProtocol, "an unknown key error"
	}
	return f
}

// overwritten reports whether an error says that a lock taken before the prewrite was lost and its key has a version
// above the start of the transaction. Other reasons for which such a lock is not found can pass: another transaction
// has locked the key, and may give it up without a change (tikv: src/storage/txn/actions/prewrite.rs: check_lock,
// amend_pessimistic_lock).
func overwritten(e *ports.KeyError) bool {
	return e.Kind == ports.KeyAbort && strings.Contains(e.Text, "reason: LockMissingAmendFail")
}

// takenOver reports whether an error says that a lock taken before the prewrite was lost, and another one is there now.
func takenOver(e *ports.KeyError) bool {
	return e.Kind == ports.KeyAbort &&
		(strings.Contains(e.Text, "reason: LockTsMismatch") || strings.Contains(e.Text, "reason: LockForUpdateTsMismatch"))
}

// lockedByLater describes the lock of a transaction that began after this one as
// the conflict that it becomes when that one commits.
func lockedByLater(start ports.Timestamp, l *ports.Lock, holder ports.Timestamp) sm.Failure {
	return sm.Failure{Code: sm.FailConflict, KeyError: &ports.KeyError{
		Kind: ports.KeyWriteConflict, Key: bytes.Clone(l.Key), Primary: bytes.Clone(l.Primary),
		StartTS: start, ConflictTS: holder, Reason: ports.ConflictOptimistic,
	}}
}

// malformed describes a reply of the wrong kind.
func malformed() sm.Failure {
	return sm.Failure{Code: sm.FailProtocol, Text: "reply of another verb"}
}
