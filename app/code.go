package app

// Code classifies an error. Codes are errors themselves, so errors.Is(err, ErrConflict) tests for a class.
type Code uint8

// The error codes.
const (
	// ErrNotFound means that the key does not exist. A raw key with an empty value does exist.
	ErrNotFound Code = iota + 1
	// ErrConflict means a write conflict: another transaction wrote one of the keys after this transaction began. Retry
	// the transaction; [Client.Update] does so.
	ErrConflict
	// ErrKeyExists means that a key to be inserted already exists.
	ErrKeyExists
	// ErrTxnAborted means that another operation rolled the transaction back, such as a reader that found its locks
	// expired. Retry the transaction.
	ErrTxnAborted
	// ErrTxnTooOld means that the transaction has run too long to commit, regardless of GC (for which see [ErrTooOld]).
	// Retry it, and finish sooner.
	ErrTxnTooOld
	// ErrTooLarge means that a key, an entry or a transaction exceeds its size limit. See [Error.Size] and [Error.Limit].
	ErrTooLarge
	// ErrMisuse means that the call is invalid. [Error.Argument] names the offending argument.
	ErrMisuse
	// ErrConcurrentUse means that two goroutines used one transaction at the same time, and at least one of them wrote. It
	// also matches ErrMisuse.
	ErrConcurrentUse
	// ErrFinished means that the transaction was already committed or rolled back. It also matches ErrMisuse.
	ErrFinished
	// ErrClosed means that the client is closed.
	ErrClosed
	// ErrCancelled means that the context was cancelled. The error also matches context.Canceled.
	ErrCancelled
	// ErrUnavailable means that the cluster did not serve the call before its deadline, or did not respond to a request
	// that must not be retried. In the first case the error also matches context.DeadlineExceeded. See [Error.Attempts].
	ErrUnavailable
	// ErrUnsupported means that the call encountered a lock that this version cannot resolve, or that TiKV or PD is too
	// old for the call. In the second case the error also matches ErrRejected.
	ErrUnsupported
	// ErrRejected means that TiKV or PD rejected the request, and that a retry will not help.
	ErrRejected
	// ErrProtocol means that a server's response violated the protocol.
	ErrProtocol
	// ErrInternal means that an invariant of this library was violated. Please report it.
	ErrInternal
	// ErrTooOld means that GC has passed the read timestamp or the transaction's start timestamp, so data may be missing
	// (unlike [ErrTxnTooOld], which limits a transaction's duration). The cluster's GC life time limits how long a
	// snapshot can be read. Retry at a current timestamp; [Client.Update] does so. If a commit's response was lost, the
	// outcome may be Unknown, because GC may have removed the commit record.
	ErrTooOld
	// ErrLocked means that another transaction holds the lock, and [NoWait] was given. [Error.Awaited] identifies that
	// transaction.
	ErrLocked
	// ErrLockTimeout means that another transaction held the lock for longer than the timeout of [WaitUpTo].
	ErrLockTimeout
	// ErrDeadlock means that transactions wait for each other's locks. [Error.WaitChain] has the cycle. Retry the
	// transaction; [Client.Update] does so.
	ErrDeadlock
	// ErrAssertion means that [Txn.AssertExists] or [Txn.AssertAbsent] failed for [Error.Key], or that [CheckCommitTS]
	// rejected the commit timestamp.
	ErrAssertion
	// ErrBlocked means that the cluster's current state forbids an administrative call. The text gives the reason.
	ErrBlocked
	// ErrThrottled means that the resource group will not have enough request units before the call's deadline. The call
	// fails at once, without sending its request.
	ErrThrottled
	numCodes
)

var codeTexts = [numCodes]string{
	ErrNotFound:      "key not found",
	ErrConflict:      "write conflict",
	ErrKeyExists:     "key exists",
	ErrTxnAborted:    "transaction aborted",
	ErrTxnTooOld:     "transaction too old",
	ErrTooLarge:      "too large",
	ErrMisuse:        "misuse",
	ErrConcurrentUse: "concurrent use of a transaction",
	ErrFinished:      "transaction has ended",
	ErrClosed:        "client closed",
	ErrCancelled:     "cancelled",
	ErrUnavailable:   "unavailable",
	ErrUnsupported:   "not supported yet",
	ErrRejected:      "rejected",
	ErrProtocol:      "protocol violation",
	ErrInternal:      "internal error",
	ErrTooOld:        "too old: garbage collection has passed the timestamp",
	ErrLocked:        "locked by another transaction",
	ErrLockTimeout:   "lock wait timeout",
	ErrDeadlock:      "deadlock",
	ErrAssertion:     "assertion failed",
	ErrBlocked:       "blocked",
	ErrThrottled:     "throttled",
}

// Error implements error.
func (c Code) Error() string { return "tikvx: " + c.text() }

// Is makes [ErrConcurrentUse] and [ErrFinished] match [ErrMisuse].
func (c Code) Is(target error) bool {
	return target == ErrMisuse && (c == ErrConcurrentUse || c == ErrFinished)
}

// transient reports whether a retry can succeed after an error with this code.
func (c Code) transient() bool {
	switch c {
	case ErrConflict, ErrTxnAborted, ErrTxnTooOld, ErrTooOld, ErrUnavailable, ErrLocked, ErrLockTimeout, ErrDeadlock,
		ErrThrottled:
		return true
	case ErrNotFound, ErrKeyExists, ErrTooLarge, ErrMisuse, ErrConcurrentUse, ErrFinished, ErrClosed, ErrCancelled,
		ErrUnsupported, ErrRejected, ErrProtocol, ErrInternal, ErrAssertion, ErrBlocked, numCodes:
	}
	return false
}

func (c Code) text() string {
	if c > 0 && c < numCodes {
		return codeTexts[c]
	}
	return "invalid code"
}
