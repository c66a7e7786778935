package app

import (
	"context"
	"strconv"
	"strings"

	"github.com/tikvx/tikvx/ports"
)

// Error is the error type of all calls, except that a missing key is reported as a bare [ErrNotFound]. Only the fields
// that apply to its code are set. Immutable.
type Error struct {
	Code Code
	// Op names the call that failed, such as "commit" or "raw put".
	Op string
	// Outcome says whether the write took effect. It is Aborted (NotApplied) for calls that write nothing. See
	// [OutcomeOf].
	Outcome Outcome
	// Text is a short description, without keys or values.
	Text string

	// Argument names the offending argument for ErrMisuse and ErrTooLarge: "context", "key", "value", "range", "limit",
	// "timestamp", …
	Argument string
	// Size and Limit are set for ErrTooLarge, in bytes. Limit is 0 if TiKV enforced the limit without reporting it.
	Size, Limit int

	// Key is the key on which a transaction failed (ErrConflict, ErrKeyExists),
	// nil when TiKV did not name it. It never appears in the text.
	Key []byte
	// StartTS is the transaction's start timestamp. For ErrConflict, ConflictTS and ConflictCommitTS are the start and
	// commit timestamps of the conflicting transaction.
	StartTS, ConflictTS, ConflictCommitTS ports.Timestamp
	// WaitChain is the deadlock cycle, for ErrDeadlock.
	WaitChain []Wait
	// Keys has the outcome for each key of a raw batch, in key order.
	Keys []KeyOutcome

	// Runs is the number of times that Update ran the transaction.
	Runs int
	// Attempts counts the requests that got a region error or no response. Last holds the most recent of them, oldest
	// first.
	Attempts int
	Last     []FailedAttempt
	// Fault and Cause are the region error and the transport error of the last failed attempt.
	Fault ports.FaultKind
	Cause ports.CauseKind
	// Awaited is the lock or PD request that the call was waiting for when it failed.
	Awaited Awaited
	// Detail is the error message from the store, PD or the connection, cut to about 300 bytes. Keys and values in it are
	// replaced by "?".
	Detail string

	// Err is the context's cause or an adapter's error, or nil.
	Err error

	// primary is the primary key of the transaction StartTS, if its outcome is Unknown. keyspace names its keyspace.
	primary  []byte
	keyspace string
	// timedOut is set if the context's deadline or the default timeout has passed.
	timedOut bool
}

// Wait records that one transaction waits for another transaction's lock on Key. Both are identified by their start
// timestamps.
type Wait struct {
	Waiter, Holder ports.Timestamp
	Key            []byte
}

// FailedAttempt is one request that a store did not serve.
type FailedAttempt struct {
	Store ports.StoreID
	// Fault is the region error. If there was no response, it is FaultNone and Cause gives the reason.
	Fault ports.FaultKind
	Cause ports.CauseKind
}

// KeyOutcome is the outcome for one key of a raw batch.
type KeyOutcome struct {
	Key     []byte
	Outcome Outcome
}

// Error implements error. The text is short and free of keys and values.
func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString("tikvx: ")
	b.WriteString(e.Op)
	b.WriteString(": ")
	b.WriteString(e.Code.text())
	if e.Argument != "" {
		b.WriteString(" (" + e.Argument + ")")
	}
	if e.Text != "" {
		b.WriteString(": " + e.Text)
	} else if e.Attempts == 0 && e.Detail != "" && e.Code != ErrTooLarge {
		b.WriteString(": " + e.Detail)
	}
	if e.Code == ErrTooLarge {
		b.WriteString(": " + strconv.Itoa(e.Size) + " bytes")
		if e.Limit > 0 {
			b.WriteString(", limit " + strconv.Itoa(e.Limit))
		}
	}
	if e.Runs > 1 {
		b.WriteString("; ran " + strconv.Itoa(e.Runs) + " times")
	}
	b.WriteString(e.Awaited.text())
	if e.Code == ErrUnavailable && e.Text != "" && e.Attempts == 0 && e.Detail != "" {
		b.WriteString(": " + strings.TrimPrefix(e.Detail, "PD: ")) // the text already names PD
	}
	if e.Code != ErrTooLarge { // attempts are irrelevant to a size error
		e.writeAttempts(&b)
	}
	if e.Outcome == Unknown {
		b.WriteString("; outcome unknown")
	}
	return b.String()
}

func (e *Error) writeAttempts(b *strings.Builder) {
	if e.Attempts > 0 {
		b.WriteString("; " + strconv.Itoa(e.Attempts) + " failed attempt")
	}
	if e.Attempts > 1 {
		b.WriteString("s")
	}
	for i, a := range e.Last {
		separator := ", "
		if i == 0 {
			separator = ": "
		}
		b.WriteString(separator + a.String())
	}
	if e.Attempts > 0 && e.Detail != "" {
		b.WriteString("; last: " + e.Detail)
	}
}

// String implements [fmt.Stringer].
func (a FailedAttempt) String() string {
	why := a.Cause.Text()
	if a.Fault != ports.FaultNone {
		why = a.Fault.Text()
	}
	return "store " + strconv.FormatUint(uint64(a.Store), 10) + " " + why
}

// Is lets errors.Is match the error's code, and the context's error if the context ended the call.
func (e *Error) Is(target error) bool {
	if code, ok := target.(Code); ok {
		serverTooOld := e.Code == ErrUnsupported && e.Cause == ports.CauseUnimplemented
		return e.Code == code || e.Code.Is(code) || serverTooOld && code == ErrRejected
	}
	switch target {
	case context.DeadlineExceeded:
		return e.timedOut
	case context.Canceled:
		return e.Code == ErrCancelled
	}
	return false
}

// Unwrap returns Err.
func (e *Error) Unwrap() error { return e.Err }

// Retryable returns the result of the function [Retryable] for e.
func (e *Error) Retryable() bool { return Retryable(e) }

// newError returns an error with the outcome NotApplied, for a call that is rejected before it has changed anything.
func newError(op string, code Code, argument, text string) *Error {
	return &Error{Code: code, Op: op, Outcome: NotApplied, Argument: argument, Text: text}
}

func misuse(op, argument, text string) *Error { return newError(op, ErrMisuse, argument, text) }
