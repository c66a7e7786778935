// Package error has the errors of client-go's API. Programs recognize errors by comparing values, types or texts, so
// all three match client-go's, except that the texts contain no keys.
package error

import (
	"errors"
	"fmt"
	"time"

	"github.com/pingcap/kvproto/pkg/deadlock"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikv/client-go/v2/internal/sentinel"
)

var (
	// ErrNotExist means that a transactional key has no value.
	ErrNotExist = sentinel.New("not exist")
	// ErrCannotSetNilValue rejects an empty transactional value.
	ErrCannotSetNilValue = sentinel.New("can not set nil value")
	// ErrInvalidTxn means that the transaction has finished.
	ErrInvalidTxn = sentinel.New("invalid transaction")
	// ErrResultUndetermined means that a write may or may not take effect. After any other error, the write has taken no
	// effect.
	ErrResultUndetermined = sentinel.New("execution result undetermined")

	// ErrLockAcquireFailAndNoWaitSet means that another transaction holds the lock, and the call was told not to wait.
	ErrLockAcquireFailAndNoWaitSet = sentinel.New(noWaitText)
	// ErrLockWaitTimeout means that another transaction held a lock for longer than the call's wait time.
	ErrLockWaitTimeout = sentinel.New("lock wait timeout")
	// ErrResolveLockTimeout means that a read or a commit timed out while it waited for the lock of a live transaction.
	ErrResolveLockTimeout = sentinel.New("resolve lock timeout")

	// ErrTiKVServerTimeout means that a call timed out on a store that does not respond.
	ErrTiKVServerTimeout = sentinel.New("tikv server timeout")
	// ErrTiKVServerBusy means that a call timed out on an overloaded store.
	ErrTiKVServerBusy = sentinel.New("tikv server busy")
	// ErrTiKVDiskFull means that a write timed out on a store whose disk is full.
	ErrTiKVDiskFull = sentinel.New("tikv disk full")
	// ErrRegionUnavailable means that a call timed out on a region error other than ServerIsBusy and DiskFull.
	ErrRegionUnavailable = sentinel.New("region unavailable")

	// A call that timed out on one of these region errors matches it with errors.Is, besides ErrRegionUnavailable.
	ErrTiKVStaleCommand          = sentinel.New("tikv stale command")
	ErrTiKVMaxTimestampNotSynced = sentinel.New("tikv max timestamp not synced")
	ErrRegionDataNotReady        = sentinel.New("region data not ready")
	ErrRegionNotInitialized      = sentinel.New("region not Initialized")
	ErrRegionRecoveryInProgress  = sentinel.New("region is being online unsafe recovered")
	ErrIsWitness                 = sentinel.New("peer is witness")

	// This module never returns these errors. client-go returns them only to TiDB, or not at all.
	ErrTiDBShuttingDown           = sentinel.New("tidb server shutting down")
	ErrQueryInterrupted           = sentinel.New(interruptedText)
	ErrTiFlashServerTimeout       = sentinel.New("tiflash server timeout")
	ErrTiFlashServerBusy          = sentinel.New("tiflash server busy")
	ErrRegionFlashbackInProgress  = sentinel.New("region is in the flashback progress")
	ErrRegionFlashbackNotPrepared = sentinel.New("region is not prepared for the flashback")

	// ErrBodyMissing means that a server's response violated the protocol.
	ErrBodyMissing = sentinel.New("response body is missing")
	// ErrUnknown means that an invariant of the client was violated.
	ErrUnknown = sentinel.New("unknown")
)

// IsErrNotFound reports whether err is [ErrNotExist].
func IsErrNotFound(err error) bool { return errors.Is(err, ErrNotExist) }

// IsErrorUndetermined reports whether err is [ErrResultUndetermined].
func IsErrorUndetermined(err error) bool { return errors.Is(err, ErrResultUndetermined) }

// IsErrWriteConflict reports whether err is an [ErrWriteConflict].
func IsErrWriteConflict(err error) bool { return errors.As(err, new(*ErrWriteConflict)) }

// ErrWriteConflict means that another transaction has written a key first. Retry the transaction.
type ErrWriteConflict struct {
	*kvrpcpb.WriteConflict `json:"-"`
}

// NewErrWriteConflictWithArgs returns a write conflict with these fields, for example for a program's tests.
func NewErrWriteConflictWithArgs(
	startTS, conflictTS, conflictCommitTS uint64, key []byte, reason kvrpcpb.WriteConflict_Reason,
) *ErrWriteConflict {
	return &ErrWriteConflict{&kvrpcpb.WriteConflict{
		StartTs: startTS, ConflictTs: conflictTS, ConflictCommitTs: conflictCommitTS, Key: key, Reason: reason,
	}}
}

func (e *ErrWriteConflict) Error() string { return "write conflict { " + e.String() + " }" }

// String describes the conflict without its keys.
func (e ErrWriteConflict) String() string {
	shown := kvrpcpb.WriteConflict{
		StartTs: e.GetStartTs(), ConflictTs: e.GetConflictTs(), ConflictCommitTs: e.GetConflictCommitTs(),
		Reason: e.GetReason(),
	}
	return shown.String()
}

// ErrWriteConflictInLatch is the conflict of client-go's local latches. This module has no latches, and never returns
// this error.
type ErrWriteConflictInLatch struct{ StartTS uint64 }

func (e *ErrWriteConflictInLatch) Error() string {
	return fmt.Sprintf("write conflict in latch,startTS: %d", e.StartTS)
}

// ErrKeyExist is the error of an insertion whose key exists. This module has no insertions, and never returns this
// error.
type ErrKeyExist struct{ *kvrpcpb.AlreadyExist }

func (e *ErrKeyExist) Error() string { return e.String() }

// IsErrKeyExist reports whether err is an [ErrKeyExist].
func IsErrKeyExist(err error) bool { return errors.As(err, new(*ErrKeyExist)) }

// ErrAssertionFailed is the error of a false assertion about a key. This module has no assertions, and never returns
// this error.
type ErrAssertionFailed struct{ *kvrpcpb.AssertionFailed }

func (e *ErrAssertionFailed) Error() string { return "assertion failed { " + e.String() + " }" }

// ErrTokenLimit is the error of client-go's limit on the requests to a store. This module has no such limit, and never
// returns this error.
type ErrTokenLimit struct{ StoreID uint64 }

func (e *ErrTokenLimit) Error() string {
	return fmt.Sprintf("Store token is up to the limit, store id = %d.", e.StoreID)
}

// ErrRetryable means that another client has rolled the transaction back. Retry the transaction.
type ErrRetryable struct{ Retryable string }

func (e *ErrRetryable) Error() string { return e.Retryable }

// ErrDeadlock means that transactions wait for each other's locks.
type ErrDeadlock struct {
	*kvrpcpb.Deadlock `json:"-"`
	// IsRetryable is set if the failed call has released the lock that closed the cycle, so that it may be repeated.
	IsRetryable bool
}

func (e *ErrDeadlock) Error() string { return e.String() }

// String describes the cycle without its keys and resource tags.
func (e ErrDeadlock) String() string {
	shown := kvrpcpb.Deadlock{LockTs: e.GetLockTs()}
	for _, w := range e.GetWaitChain() {
		shown.WaitChain = append(shown.WaitChain, &deadlock.WaitForEntry{Txn: w.GetTxn(), WaitForTxn: w.GetWaitForTxn()})
	}
	return shown.String()
}

// ErrLockUpgradeConflict means that another holder of a shared lock is already upgrading it. Later lock calls and the
// commit return the same error. Retry the transaction.
type ErrLockUpgradeConflict struct {
	Key     []byte `json:"-"`
	StartTs uint64
}

func (e *ErrLockUpgradeConflict) Error() string {
	return fmt.Sprintf("lock upgrade conflict { start_ts:%d reason:SecondUpgrader }", e.StartTs)
}

// ErrSharedLockLost means that the transaction no longer has a shared lock that it has tried to upgrade. Later lock
// calls and the commit return the same error. Retry the transaction. Key is nil if the store did not name it.
type ErrSharedLockLost struct {
	Key     []byte `json:"-"`
	StartTs uint64
}

func (e *ErrSharedLockLost) Error() string {
	return fmt.Sprintf("shared lock lost { start_ts:%d }", e.StartTs)
}

// ErrGCTooEarly means that GC has passed the timestamp of a snapshot or transaction. A time that the client does not
// know is zero.
type ErrGCTooEarly struct{ TxnStartTS, GCSafePoint time.Time }

func (e *ErrGCTooEarly) Error() string {
	const text = "GC life time is shorter than transaction duration"
	if e.TxnStartTS.IsZero() {
		return text
	}
	return fmt.Sprintf("%s, transaction starts at %v", text, e.TxnStartTS)
}

// ErrPDServerTimeout means that a call timed out on PD.
type ErrPDServerTimeout struct{ text string }

// NewErrPDServerTimeout returns an [ErrPDServerTimeout] with this text.
func NewErrPDServerTimeout(text string) error { return &ErrPDServerTimeout{text} }

func (e *ErrPDServerTimeout) Error() string { return e.text }

// ErrTxnTooLarge means that a transaction's writes exceed the limit of its client.
type ErrTxnTooLarge struct{ Size int }

func (e *ErrTxnTooLarge) Error() string { return fmt.Sprintf("txn too large, size: %d.", e.Size) }

// ErrEntryTooLarge means that a key and its value exceed the limit of the client.
type ErrEntryTooLarge struct{ Limit, Size uint64 }

func (e *ErrEntryTooLarge) Error() string {
	return fmt.Sprintf("entry size too large, size: %d,limit: %d.", e.Size, e.Limit)
}

// ErrKeyTooLarge means that a key is longer than TiKV accepts.
type ErrKeyTooLarge struct{ KeySize int }

func (e *ErrKeyTooLarge) Error() string {
	return fmt.Sprintf("key size too large, size: %d.", e.KeySize)
}
