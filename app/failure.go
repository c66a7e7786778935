package app

import (
	"cmp"
	"context"
	"errors"
	"strconv"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/raw"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// opError builds the error of a failed operation: from the driver's error runErr if that is not nil, and otherwise from
// the state machine's failure f.
func opError(ctx context.Context, op string, outcome Outcome, runErr error, f *sm.Failure) *Error {
	if runErr != nil {
		return driverError(ctx, op, outcome, runErr)
	}
	e := &Error{
		Code: failureCodes[f.Code], Op: op, Outcome: outcome, Text: f.Text,
		Attempts: f.History.Count, Last: lastAttempts(&f.History),
		Fault: f.Fault, Cause: f.Cause.Kind, Awaited: awaitedOf(f),
	}
	e.setKeyError(f.KeyError)
	e.explain(serverMessage(f))
	switch f.Code {
	case sm.FailCancelled:
		e.setContextError(ctx)
	case sm.FailDeadline:
		e.Text, e.timedOut = cmp.Or(f.Text, "deadline passed"), true
	case sm.FailLost:
		e.Text = "no answer to a request that must not be repeated"
	case sm.FailNone:
		e.Text = "failed without saying why"
	case sm.FailRejected:
		if e.Cause == ports.CauseUnimplemented {
			e.Code, e.Text = ErrUnsupported, "the server is too old for this"
		}
	case sm.FailThrottled:
		e.Text = "the resource group gets too few request units before the deadline"
	case sm.FailConflict, sm.FailKeyExists, sm.FailTxnAborted, sm.FailTxnTooOld,
		sm.FailUnsupported, sm.FailMisuse, sm.FailProtocol, sm.FailTooOld, sm.FailLocked, sm.FailLockTimeout,
		sm.FailDeadlock, sm.FailAssertion:
	}
	return e
}

var failureCodes = [...]Code{
	sm.FailNone:        ErrInternal,
	sm.FailCancelled:   ErrCancelled,
	sm.FailDeadline:    ErrUnavailable,
	sm.FailLost:        ErrUnavailable,
	sm.FailRejected:    ErrRejected,
	sm.FailConflict:    ErrConflict,
	sm.FailKeyExists:   ErrKeyExists,
	sm.FailTxnAborted:  ErrTxnAborted,
	sm.FailTxnTooOld:   ErrTxnTooOld,
	sm.FailUnsupported: ErrUnsupported,
	sm.FailMisuse:      ErrMisuse,
	sm.FailProtocol:    ErrProtocol,
	sm.FailTooOld:      ErrTooOld,
	sm.FailLocked:      ErrLocked,
	sm.FailLockTimeout: ErrLockTimeout,
	sm.FailDeadlock:    ErrDeadlock,
	sm.FailAssertion:   ErrAssertion,
	sm.FailThrottled:   ErrThrottled,
}

// driverError converts an error from the driver: the client was closed, the context ended, or a state machine violated
// an invariant.
func driverError(ctx context.Context, op string, outcome Outcome, runErr error) *Error {
	e := &Error{Code: ErrInternal, Op: op, Outcome: outcome}
	var invariant *drive.BrokenError
	switch {
	case errors.Is(runErr, drive.ErrClosed):
		e.Code = ErrClosed
	case errors.As(runErr, &invariant):
		e.Text = "invariant broken in " + invariant.Machine
		e.Err = invariant
	case ctx.Err() != nil:
		e.setContextError(ctx)
	default:
		e.Err = runErr
	}
	return e
}

// stalledCloseError returns the error of a Close that timed out. It names the first unfinished operation.
func stalledCloseError(op string, stalled *drive.StalledError, unfinished []string) *Error {
	e := &Error{Code: ErrUnavailable, Op: op, Outcome: NotApplied, Text: stalled.Error(), timedOut: true}
	if len(unfinished) > 0 {
		e.Text += "; gave up " + unfinished[0]
	}
	if len(unfinished) > 1 {
		e.Text += " and " + strconv.Itoa(len(unfinished)-1) + " more"
	}
	return e
}

// setContextError sets the error's code from a context that is done: ErrUnavailable if its deadline passed, and
// ErrCancelled otherwise.
func (e *Error) setContextError(ctx context.Context) {
	e.Err = context.Cause(ctx)
	e.Code, e.Text = ErrCancelled, "context cancelled"
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		e.Code, e.Text, e.timedOut = ErrUnavailable, "deadline passed", true
	}
}

// setKeyError copies the details of a TiKV key error into e.
func (e *Error) setKeyError(k *ports.KeyError) {
	if k == nil {
		return
	}
	e.Key = k.Key
	e.StartTS, e.ConflictTS, e.ConflictCommitTS = k.StartTS, k.ConflictTS, k.ConflictCommitTS
	for _, w := range k.WaitChain {
		e.WaitChain = append(e.WaitChain, Wait{Waiter: w.Txn, Holder: w.WaitForTxn, Key: w.Key})
	}
}

func lastAttempts(h *sm.History) []FailedAttempt {
	var last []FailedAttempt
	for i := max(0, h.Count-sm.HistorySize); i < h.Count; i++ {
		a := h.Last[i%sm.HistorySize]
		last = append(last, FailedAttempt{Store: a.Store, Fault: a.Fault, Cause: a.Cause})
	}
	return last
}

func commitOutcome(kind txn.OutcomeKind) Outcome {
	switch kind {
	case txn.Unknown:
		return Unknown
	case txn.Committed:
		return Committed
	case txn.Aborted:
		return Aborted
	}
	return Unknown
}

func rawOutcome(o raw.Outcome) Outcome {
	switch o {
	case raw.NotApplied:
		return NotApplied
	case raw.Applied:
		return Applied
	case raw.Unknown:
		return Unknown
	}
	return Unknown
}
