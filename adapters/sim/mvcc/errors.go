package mvcc

import (
	"fmt"
	"strings"

	"github.com/tikvx/tikvx/ports"
)

// The errors below are filled in as errors.rs: extract_key_error does. Errors without a kind of their own are reported
// as an abort with a text.

func keyIsLocked(key []byte, l *Lock) *ports.KeyError {
	return &ports.KeyError{Kind: ports.KeyLocked, Lock: l.Info(key)}
}

func writeConflict(
	key, primary []byte, start ports.Timestamp, w *Write, reason ports.ConflictReason,
) *ports.KeyError {
	return &ports.KeyError{
		Kind: ports.KeyWriteConflict, Key: key, Primary: primary, StartTS: start,
		ConflictTS: w.StartTS, ConflictCommitTS: w.CommitTS, Reason: reason,
	}
}

func alreadyExists(key []byte) *ports.KeyError {
	return &ports.KeyError{Kind: ports.KeyAlreadyExists, Key: key}
}

// txnLockNotFound returns the error of a commit that finds no lock. TiKV 8.5 reports it only as the text of a retryable
// error.
func (e *Engine) txnLockNotFound(key []byte, start, commit ports.Timestamp) *ports.KeyError {
	if e.TiKV85 {
		return &ports.KeyError{Kind: ports.KeyRetryable, Text: fmt.Sprintf(
			"Error(Txn(Error(Mvcc(Error(TxnLockNotFound { start_ts: TimeStamp(%d), commit_ts: TimeStamp(%d), key: %s })))))",
			start, commit, debugBytes(key))}
	}
	return &ports.KeyError{Kind: ports.KeyTxnLockNotFound, Key: key}
}

func txnNotFound(primary []byte, start ports.Timestamp) *ports.KeyError {
	return &ports.KeyError{Kind: ports.KeyTxnNotFound, Primary: primary, StartTS: start}
}

func commitTSExpired(key []byte, start, commit, minCommit ports.Timestamp) *ports.KeyError {
	return &ports.KeyError{
		Kind: ports.KeyCommitTSExpired, Key: key, StartTS: start, AttemptedCommitTS: commit, MinCommitTS: minCommit,
	}
}

func primaryMismatch(key []byte, l *Lock) *ports.KeyError {
	return &ports.KeyError{Kind: ports.KeyPrimaryMismatch, Lock: l.Info(key)}
}

func abort(format string, args ...any) *ports.KeyError {
	return &ports.KeyError{Kind: ports.KeyAbort, Text: fmt.Sprintf(format, args...)}
}

// mvccError returns an abort in the Rust debug format of a TiKV MVCC error: the name, start_ts, the key as a byte list,
// and any extra fields.
func mvccError(name string, start ports.Timestamp, key []byte, extraFields string) *ports.KeyError {
	return abort("Error(Txn(Error(Mvcc(Error(%s { start_ts: TimeStamp(%d), key: %s%s })))))",
		name, start, debugBytes(key), extraFields)
}

// debugBytes formats key like Rust's debug output of a byte vector.
func debugBytes(key []byte) string { return strings.ReplaceAll(fmt.Sprint(key), " ", ", ") }

func alreadyCommitted(key []byte, start, commit ports.Timestamp) *ports.KeyError {
	return abort(
		"Error(Txn(Error(Mvcc(Error(Committed { start_ts: TimeStamp(%d), commit_ts: TimeStamp(%d), key: %s })))))",
		start, commit, debugBytes(key))
}

func invalidTxnTSO(start, commit ports.Timestamp) *ports.KeyError {
	return abort("Error(Txn(Error(InvalidTxnTso { start_ts: TimeStamp(%d), commit_ts: TimeStamp(%d) })))", start, commit)
}

// keyTooLarge returns an error if the encoded key of any mutation exceeds maxKeySize, and nil otherwise
// (src/storage/mod.rs: check_key_size).
func keyTooLarge(mutations []ports.Mutation) *ports.KeyError {
	for i := range mutations {
		if size := (len(mutations[i].Key)/8 + 1) * 9; size > maxKeySize {
			return abort("Error(KeyTooLarge { size: %d, limit: %d })", size, maxKeySize)
		}
	}
	return nil
}

// otherError returns an abort in the Rust debug format of an MVCC error without a kind of its own. source is the file
// and line that raise it.
func otherError(source, text string) *ports.KeyError {
	return abort(`Error(Txn(Error(Mvcc(Error(Other("[%s]: %s"))))))`, source, text)
}

// SharedLockLost returns the error of an upgrade whose transaction does not hold the key's shared lock.
func SharedLockLost(key []byte, start ports.Timestamp) *ports.KeyError {
	return &ports.KeyError{Kind: ports.KeySharedLockLost, Key: key, StartTS: start}
}
