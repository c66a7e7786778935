package app

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/core/sm"
)

const deadlinePassed = "deadline passed"

// defaultTimeoutText is the error text of a call that has exceeded the default timeout d.
func defaultTimeoutText(d time.Duration) string {
	return deadlinePassed + " (the default timeout is " + d.String() + "; set WithDefaultTimeout or a context deadline)"
}

// callError is opError for an operation that runs until [Client.deadline]. If the default timeout has ended the
// operation, the text says so.
func (c *Client) callError(ctx context.Context, op string, outcome Outcome, runErr error, f *sm.Failure) *Error {
	return c.nameDefaultTimeout(ctx, opError(ctx, op, outcome, runErr, f))
}

// nameDefaultTimeout adds the default timeout to the text of e, if e is a timeout and ctx has no deadline.
func (c *Client) nameDefaultTimeout(ctx context.Context, e *Error) *Error {
	if _, hasDeadline := ctx.Deadline(); !hasDeadline && e.Text == deadlinePassed {
		e.Text = defaultTimeoutText(c.settings.timeout)
	}
	return e
}

// jobError is opError for a range job, to which the default timeout does not apply. If ctx has no deadline, a timeout
// means that one step of the job has failed for stepTimeout, and the text says so.
func jobError(
	ctx context.Context, op string, outcome Outcome, runErr error, f *sm.Failure, stepTimeout time.Duration,
) *Error {
	e := opError(ctx, op, outcome, runErr, f)
	if _, hasDeadline := ctx.Deadline(); !hasDeadline && e.Text == deadlinePassed {
		e.Text += " (no progress in a region for " + stepTimeout.String() + "; check the cluster, and repeat the call)"
	}
	return e
}

// hasTimeLimit reports whether the Admin has a time limit of its own.
func (a *Admin) hasTimeLimit() bool { return a.timeout != 0 || a.deadline != 0 }

// callError is [Client.callError], unless the Admin has a time limit of its own.
func (a *Admin) callError(ctx context.Context, op string, outcome Outcome, runErr error, f *sm.Failure) *Error {
	if a.hasTimeLimit() {
		return opError(ctx, op, outcome, runErr, f)
	}
	return a.client.callError(ctx, op, outcome, runErr, f)
}

// defaultTimeoutKey is the context key of the default timeout, if that is the context's deadline.
type defaultTimeoutKey struct{}

// limitToDefault returns a context that ends after the default timeout d at the latest.
func limitToDefault(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if _, hasDeadline := ctx.Deadline(); !hasDeadline {
		ctx = context.WithValue(ctx, defaultTimeoutKey{}, d)
	}
	return context.WithTimeout(ctx, d)
}

// deadlineText is the error text for a context whose deadline has passed.
func deadlineText(ctx context.Context) string {
	if d, ok := ctx.Value(defaultTimeoutKey{}).(time.Duration); ok {
		return defaultTimeoutText(d)
	}
	return deadlinePassed
}
