package sm

import (
	"time"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// FailureCode classifies the failure of an operation. The core packages use codes; package app converts them to errors.
type FailureCode uint8

// The failure codes.
const (
	FailNone FailureCode = iota
	// FailCancelled: the caller cancelled the operation.
	FailCancelled
	// FailDeadline: the deadline passed. History lists the attempts.
	FailDeadline
	// FailLost: a request that must not be retried got no response, or a region error that leaves its outcome open.
	FailLost
	// FailRejected: the server returned a non-retryable error (see Fault or Text).
	FailRejected
	// FailConflict: another transaction wrote a key after this one began.
	FailConflict
	// FailKeyExists: a key that was to be inserted exists.
	FailKeyExists
	// FailTxnAborted: another operation rolled the transaction back.
	FailTxnAborted
	// FailTxnTooOld: the transaction began too long ago to be committed.
	FailTxnTooOld
	// FailUnsupported: a store lacks a feature that the operation needs, or does not admit the client's protocol version.
	FailUnsupported
	// FailMisuse: the request is invalid. Nothing was sent.
	FailMisuse
	// FailProtocol: a response from TiKV or PD violates the protocol.
	FailProtocol
	// FailTooOld: the timestamp is below the GC safe point.
	FailTooOld
	// FailLocked: another transaction holds a lock, and the caller does not wait.
	FailLocked
	// FailLockTimeout: the lock wait timeout expired while another transaction held the lock.
	FailLockTimeout
	// FailDeadlock: the transaction is part of a deadlock.
	FailDeadlock
	// FailAssertion: the transaction's assertion that a key exists, or does not exist, is false.
	FailAssertion
	// FailThrottled: the resource group cannot get enough tokens before the deadline. Nothing was sent.
	FailThrottled
	// FailRefused: the application has refused a request, which was not sent. Refusal has the reason.
	FailRefused
)

// String implements [fmt.Stringer].
func (c FailureCode) String() string {
	return enum.Name(c, "FailureCode", []string{
		FailNone: "none", FailCancelled: "cancelled", FailDeadline: "deadline", FailLost: "lost",
		FailRejected: "rejected", FailConflict: "conflict", FailKeyExists: "key exists",
		FailTxnAborted: "txn aborted", FailTxnTooOld: "txn too old", FailUnsupported: "unsupported",
		FailMisuse: "misuse", FailProtocol: "protocol", FailTooOld: "too old", FailLocked: "locked",
		FailLockTimeout: "lock timeout", FailDeadlock: "deadlock", FailAssertion: "assertion",
		FailThrottled: "throttled", FailRefused: "refused",
	})
}

// Attempt is one entry of an operation's history.
type Attempt struct {
	Store ports.StoreID
	Fault ports.FaultKind
	Cause ports.CauseKind
}

// HistorySize is the number of attempts that a failure keeps.
const HistorySize = 4

// History keeps the last attempts of an operation.
type History struct {
	// Count is the number of attempts that were made.
	Count int
	// Last holds the newest attempts, the newest at (Count-1) % HistorySize.
	Last [HistorySize]Attempt
}

// Add records an attempt.
func (h *History) Add(a Attempt) {
	h.Last[h.Count%HistorySize] = a
	h.Count++
}

// Fingerprint implements part of [Machine].
func (h *History) Fingerprint(x *Hash) {
	x.Int(h.Count)
	for _, a := range h.Last {
		x.Uint(uint64(a.Store))
		x.Uint(uint64(a.Fault)<<8 | uint64(a.Cause))
	}
}

// The values of Wait.PD: the things that an operation can wait for from PD.
const (
	WaitTimestamp = "a timestamp"
	WaitLater     = "a timestamp as late as the commit needs"
	WaitRegion    = "the region of a key"
	WaitRegions   = "the list of regions"
	WaitStore     = "the address of a store"
	WaitVersion   = "the version of a store"
	WaitStores    = "the list of stores"
	WaitSafePoint = "the garbage collector's safe point"
	WaitAdmin     = "an administrative request"
	WaitTokens    = "tokens of the resource group"
)

// WaitAdmission is the value of Wait.PD while the operation waits for an [Admission], although PD has no part in that.
const WaitAdmission = "admission"

// Wait describes what an operation was waiting for when it ended, other than responses from stores.
type Wait struct {
	// PD describes the pending request to PD. It is empty if there was none.
	PD string
	// Holder is the start_ts of the transaction whose lock blocked the operation, or 0. Seen is the current timestamp at
	// the time the lock was checked, or 0 if it was not checked yet.
	Holder, Seen ports.Timestamp
	// Store is the store at which the operation waited for a slot, or 0. Overloaded means that the store had a window.
	Store      ports.StoreID
	Overloaded bool
	// Pushes counts the commit timestamps that the primary has rejected because readers had pushed its min_commit_ts.
	Pushes int
}

// Fingerprint implements part of [Machine].
func (w *Wait) Fingerprint(x *Hash) {
	x.Text(w.PD)
	x.TS(w.Holder)
	x.TS(w.Seen)
	x.Uint(uint64(w.Store))
	x.Bool(w.Overloaded)
	x.Int(w.Pushes)
}

// Failure describes why an operation failed. The zero Failure is no failure.
type Failure struct {
	Code  FailureCode
	Fault ports.FaultKind
	// Cause is the reason why a server did not respond. If Fault is set, it holds the text of the region error. Server
	// messages may contain keys: never show them unredacted.
	Cause ports.Cause
	// History records the requests to stores. Wait records any other wait.
	History History
	Wait    Wait
	// KeyError is set if a key error caused the failure. It owns its byte slices and is immutable, so copies of a Failure
	// share it.
	KeyError *ports.KeyError `fp:"shared"`
	// Refusal is set for FailRefused. No machine's behaviour depends on its content.
	Refusal *Admission `fp:"-"`
	// Limit is set for a FailTxnTooOld that the caller's own limit on the transaction's duration has caused.
	Limit time.Duration
	// Text is a short message written by this client. It contains no keys.
	Text string
}

// Failed reports whether there is a failure.
func (f *Failure) Failed() bool { return f.Code != FailNone }

// Join merges in the failure of another part of the same operation. It keeps f's code, takes the details of the failure
// with more attempts, and prefers f's Wait if that is set.
func (f *Failure) Join(other *Failure) {
	code, wait, refusal := f.Code, f.Wait, f.Refusal
	if other.History.Count > f.History.Count || f.History.Count == 0 && f.Cause.Kind == ports.CauseNone {
		*f = *other
		f.Code, f.Refusal = code, refusal
	}
	if wait != (Wait{}) {
		f.Wait = wait
	} else {
		f.Wait = other.Wait
	}
}

// Fingerprint implements part of [Machine].
func (f *Failure) Fingerprint(x *Hash) {
	x.Uint(uint64(f.Code)<<8 | uint64(f.Fault))
	x.Cause(f.Cause)
	f.History.Fingerprint(x)
	f.Wait.Fingerprint(x)
	x.KeyError(f.KeyError)
	x.Int(int(f.Limit))
	x.Text(f.Text)
}
