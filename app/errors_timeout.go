package app

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

const deadlinePassed = "deadline passed"

// defaultTimeoutText is the error text of a call that has exceeded the default timeout d.
func defaultTimeoutText(d time.Duration) string { return timeoutText(d, "a context deadline") }

func timeoutText(d time.Duration, alternative string) string {
	return deadlinePassed + " (the default timeout is " + d.String() + "; set WithDefaultTimeout or " + alternative + ")"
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

// nameTimeout is [Client.nameDefaultTimeout] for a failed flush. Before the commit, only the transaction's context sets
// a flush's deadline, so a deadline for the call that returns e would not help. The caller holds mu.
func (p *flusher) nameTimeout(e *Error) *Error {
	c := p.txn.snapshot.client
	if _, hasDeadline := p.flushCtx.Deadline(); !hasDeadline && !p.finishing && e.Text == deadlinePassed {
		e.Text = timeoutText(c.settings.timeout, "a deadline for Begin or Update")
	}
	return c.nameDefaultTimeout(p.flushCtx, e)
}

// nameStepTimeout adds the timeout of a range job's steps to the text of e, if the job has timed out before its
// deadline. The default timeout does not apply to range jobs.
func (c *Client) nameStepTimeout(ctx context.Context, e *Error, deadline ports.Instant, timeout time.Duration) *Error {
	if e.Text == deadlinePassed && !c.outOfTime(ctx, deadline) {
		e.Text += " (no progress in a region for " + timeout.String() + " or more; check the cluster, and repeat the call)"
	}
	return e
}

// callError is [Client.callError], unless the Admin has a time limit of its own.
func (a *Admin) callError(ctx context.Context, op string, outcome Outcome, runErr error, f *sm.Failure) *Error {
	if a.timeout != 0 || a.deadline != 0 {
		return opError(ctx, op, outcome, runErr, f)
	}
	return a.client.callError(ctx, op, outcome, runErr, f)
}

// defaultTimeoutKey is the context key of the default timeout, if that is the context's deadline.
type defaultTimeoutKey struct{}

// limitToDefault returns a context that ends after the default timeout d at the latest.
func (s *clientSettings) limitToDefault(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if s.pacer != nil {
		defer s.pacer.HideClock()()
	}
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
