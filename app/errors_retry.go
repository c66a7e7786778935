package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// retryCause is a failure before the commit after which Update retries a transaction. It travels in the [Error], so it
// does not matter which of several errors Update's function returns.
type retryCause struct {
	// client and startTS identify the transaction. The function may also return the error of another transaction.
	client  *Client
	startTS ports.Timestamp
	outcome txn.Outcome
}

// attribute marks e as an error of the transaction that f has caused, and as a cause for a retry if f is retryable. It
// returns e.
func (t *Txn) attribute(e *Error, f *sm.Failure) *Error {
	e.StartTS = t.startTS
	if txn.Retryable(f) {
		e.retry = &retryCause{t.snapshot.client, t.startTS, txn.Outcome{Kind: txn.Aborted, Failure: *f}}
	}
	return e
}

// retryCauseIn returns the first cause for a retry of the transaction that err wraps, or nil. An error with an unknown
// outcome has none: a retry could repeat a write that Update's function has made outside the transaction.
func (t *Txn) retryCauseIn(err error) *retryCause {
	if e := t.retryableErrorIn(err); e != nil {
		return e.retry
	}
	return nil
}

// retryableErrorIn returns the error that has the result of retryCauseIn, or nil. It also searches the causes of
// cancelled calls.
func (t *Txn) retryableErrorIn(err error) *Error {
	if OutcomeOf(err) != Aborted {
		return nil
	}
	search := &retrySearch{txn: t}
	if !errors.Is(err, search) {
		return nil
	}
	return search.found
}

// withOwnCause makes err match the transaction's cause for a retry. Update's function may return the error of a call
// that this cause has cancelled, which hides its code. But for Update it is the failure of its own transaction.
func (t *Txn) withOwnCause(err error) error {
	if own := t.retryableErrorIn(err); own != nil && !errors.Is(err, own.Code) {
		return withRetries(err, 0, own)
	}
	return err
}

// retrySearch is a target of errors.Is that matches the errors with a retryCause of txn. errors.As would stop at the
// first [Error], which may be another one.
type retrySearch struct {
	txn   *Txn
	found *Error
}

// Error implements error.
func (*retrySearch) Error() string { return "tikvx: a cause for a retry" }

// accept stores e and returns true if e has a retryCause of the transaction.
func (s *retrySearch) accept(e *Error) bool {
	if c := e.retry; c == nil || c.client != s.txn.snapshot.client || c.startTS != s.txn.startTS {
		return false
	}
	s.found = e
	return true
}

// codeSearch is a target of errors.Is that matches an [Error] with the code. Unlike the code itself, it also matches in
// the cause of a cancelled call.
type codeSearch struct{ code Code }

// Error implements error.
func (s *codeSearch) Error() string { return s.code.Error() }

// withRuns sets [Error].Runs in the final error of a loop that has run a function several times.
func withRuns(err error, runs int) error {
	if e, ok := errors.AsType[*Error](err); ok {
		e.Runs = runs
	}
	return err
}

// withCause makes the final error of a retry loop also match last, the error that caused the last retry, so that
// contention is not mistaken for an outage. last may be nil. If the outcome of err is not NotApplied, err is returned
// unchanged: last says that nothing was applied, so matching it could make the caller repeat a write.
func withCause(err, last error) error {
	var e, cause *Error
	if last == nil || !errors.As(err, &e) || OutcomeOf(err) != NotApplied || errors.Is(last, e) {
		return err
	}
	e.Err = errors.Join(e.Err, last)
	if errors.As(last, &cause) && e.Key == nil && e.Range == nil {
		e.retriedAfter, e.Key, e.Range = cause.Code, cause.Key, cause.Range
	}
	return err
}

// withRetries adds the number of runs and the error that caused the last retry to an error that the application's
// function has returned; see withRuns and withCause. The application may use that error elsewhere, so it is wrapped and
// not modified. An error from fmt.Errorf or errors.Join gets only the cause. An error of the application's own type is
// returned as it is, because callers may assert its type. An error from a nested retry loop keeps that loop's count.
func withRetries(err error, runs int, last error) error {
	if OutcomeOf(err) != NotApplied {
		return err
	}
	if e, direct := err.(*Error); direct {
		copied := *e
		copied.Err, copied.Runs = e, cmp.Or(e.Runs, runs)
		return withCause(&copied, last)
	}
	if name := fmt.Sprintf("%T", err); strings.HasPrefix(name, "*fmt.") || name == "*errors.joinError" {
		return fmt.Errorf("%w; last retry after: %w", err, last)
	}
	return err
}

// interrupted reports whether err means that a call has timed out or was cancelled.
func interrupted(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && (e.timedOut || e.Code == ErrCancelled)
}

// outOfTime reports whether a call's context is done, or its deadline has passed.
func (c *Client) outOfTime(ctx context.Context, deadline ports.Instant) bool {
	return ctx.Err() != nil || c.driver.Now() >= deadline
}
