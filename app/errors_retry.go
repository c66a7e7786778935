package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tikvx/tikvx/ports"
)

// withRuns sets [Error].Runs in the final error of a loop that has run a function several times.
func withRuns(err error, runs int) error {
	var e *Error
	if errors.As(err, &e) {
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
	var e *Error
	return errors.As(err, &e) && (e.timedOut || e.Code == ErrCancelled)
}

// outOfTime reports whether a call's context is done, or its deadline has passed.
func (c *Client) outOfTime(ctx context.Context, deadline ports.Instant) bool {
	return ctx.Err() != nil || c.driver.Now() >= deadline
}
