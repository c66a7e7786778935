package app

// Code says what kind of failure an error is. Codes are errors themselves, so that
// errors.Is(err, ErrConflict) asks for the kind.
type Code uint8

// The kinds of failure. The comment says what to do about each.
const (
	// ErrNotFound: the key is absent. A key with an empty value (raw only) is not.
	ErrNotFound Code = iota + 1
	// ErrConflict: another transaction wrote one of the keys after this one began.
	// Run the transaction again; Update does.
	ErrConflict
	// ErrKeyExists: a key that was to be inserted exists.
	ErrKeyExists
	// ErrTxnAborted: another operation rolled the transaction back, for instance a reader that found its locks expired.
	// Run the transaction again.
	ErrTxnAborted
	// ErrTxnTooOld: the transaction began too long ago to be committed. Run it
	// again, faster.
	ErrTxnTooOld
	// ErrTooLarge: a key, an entry or a transaction exceeds its limit.
	// [Error.Size] and [Error.Limit] say by how much.
	ErrTooLarge
	// ErrMisuse: the call is wrong. [Error.Argument] says what is wrong with it.
	ErrMisuse
	// ErrConcurrentUse: two goroutines used one transaction at the same time and
	// at least one of them wrote. Also an ErrMisuse.
	ErrConcurrentUse
	// ErrFinished: the transaction was committed or rolled back before. Also an
	// ErrMisuse.
	ErrFinished
	// ErrClosed: the client is closed.
	ErrClosed
	// ErrCancelled: the context was cancelled. Also context.Canceled.
	ErrCancelled
	// ErrUnavailable: the cluster did not serve the call before its deadline, or did
	// not answer a request that must not be repeated. In the first case also
	// context.DeadlineExceeded. [Error.Attempts] says what was tried.
	ErrUnavailable
	// ErrUnsupported: a lock was met that this version cannot resolve, or TiKV or PD is too
	// old for the call. In the second case also an ErrRejected.
	ErrUnsupported
	// ErrRejected: TiKV or PD refused the request in a way that no retry mends.
	ErrRejected
	// ErrProtocol: a server answered what the protocol does not allow.
	ErrProtocol
	// ErrInternal: this library found itself in a state that must not be. Please
	// report it.
	ErrInternal
	// ErrTooOld: the timestamp of a read, or the start of a transaction, lies below the
	// garbage collector's safe point, so that data may be missing there. The cluster's GC
	// life time bounds how long a snapshot can be read. Begin again at the present
	// timestamp; Update does for its transaction. After a commit whose answer was
	// lost the outcome may be Unknown: its record may be among what was removed.
	ErrTooOld
	// ErrLocked: another transaction holds the lock, and [NoWait] was given.
	// [Error.Awaited] names it.
	ErrLocked
	// ErrLockTimeout: another transaction held the lock for longer than [WaitUpTo] says.
	ErrLockTimeout
	// ErrDeadlock: transactions wait for each other's locks in a circle, which
	// [Error.WaitChain] shows. Run the transaction again; Update does.
	ErrDeadlock
	// ErrAssertion: [Txn.AssertExists] or [Txn.AssertAbsent] does not hold, and [Error.Key] is the
	// key; or [CheckCommitTS] has refused the commit timestamp.
	ErrAssertion
	// ErrBlocked: something else forbids an administrative call now; the text says what.
	ErrBlocked
	// ErrThrottled: the resource group gets too few request units for the call before its deadline. The call fails at
	// once, and its request is not sent.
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

// Is makes the special kinds of misuse match [ErrMisuse].
func (c Code) Is(target error) bool {
	return target == ErrMisuse && (c == ErrConcurrentUse || c == ErrFinished)
}

// passing reports whether a failure of this kind can be absent from the next try.
func (c Code) passing() bool {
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
