package app

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// ResolveOutcome determines the outcome of a transaction whose commit returned [Unknown]. It waits while the
// transaction can still commit: usually less than three seconds, and up to twenty if the transaction held locks for a
// long time. It returns the result that Commit would have returned: no error if the transaction is committed, and an
// error with the outcome [Aborted] if it can never commit. An error with the outcome Unknown means that the cluster did
// not respond in time, or that the transaction is so old that garbage collection may have removed its commit record.
//
// The commit's context is usually done by then, so use a new context:
//
//	if id, ok := tikvx.TxnIDOf(err); ok {
//		later, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
//		defer cancel()
//		_, err = db.ResolveOutcome(later, id)
//	}
func (c *Client) ResolveOutcome(ctx context.Context, id TxnID) (Commit, error) {
	return c.resolveOutcome(ctx, outcomeQuery{"resolve outcome", id, c.settings.timeout, false})
}

// AbortTxn rolls back a transaction that could still commit, for instance because its process hangs while holding
// locks, or because its outcome is needed now. It returns the same results as [Client.ResolveOutcome], without waiting:
// no error if the transaction had already committed, and an error with the outcome [Aborted] if it is rolled back.
func (c *Client) AbortTxn(ctx context.Context, id TxnID) (Commit, error) {
	return c.resolveOutcome(ctx, outcomeQuery{"abort transaction", id, c.settings.timeout, true})
}

// outcomeQuery holds the parameters of a query for a transaction's outcome.
type outcomeQuery struct {
	op string
	id TxnID
	// timeout applies if the context has no deadline.
	timeout time.Duration
	// abort rolls the transaction back if it is still alive.
	abort bool
}

// resolveOutcome implements ResolveOutcome and AbortTxn. It runs the query, adds a definite outcome to the audit
// record, and attaches the transaction's ID to the error.
func (c *Client) resolveOutcome(ctx context.Context, q outcomeQuery) (commit Commit, err error) {
	defer c.observe(&ctx, &err, q.op, 1, nil).end(&err)
	id := q.id
	commit, err = c.queryOutcome(ctx, q)
	if outcome := OutcomeOf(err); outcome == Committed || outcome == Aborted {
		c.recordOutcome(id.StartTS, outcome, commit.TS)
	}
	var e *Error
	if errors.As(err, &e) {
		e.StartTS, e.primary, e.keyspace = id.StartTS, bytes.Clone(id.Primary), id.Keyspace
	}
	return commit, err
}

// queryOutcome queries the cluster for a transaction's outcome. Every error has the outcome Unknown, except the error
// that reports a rollback.
func (c *Client) queryOutcome(ctx context.Context, q outcomeQuery) (Commit, error) {
	op, id := q.op, q.id
	err := cmp.Or(c.ready(ctx, op, txnKeys), c.checkSameKeyspace(op, "transaction", id.Keyspace),
		c.checkKey(op, id.Primary))
	if err == nil && (!id.StartTS.Readable() || id.StartTS == ports.MaxTimestamp) {
		err = misuse(op, "timestamp", "no transaction begins at it")
	}
	if err != nil {
		return Commit{}, withUnknownOutcome(err)
	}
	o := poolsOf(c).statusChecks.Op()
	if deadline := c.driver.Deadline(ctx, q.timeout); q.abort {
		o.Machine.InitAbort(id.StartTS, id.Primary, deadline)
	} else {
		o.Machine.Init(id.StartTS, id.Primary, deadline)
	}
	runErr := o.Run(ctx)
	failure, commitTS := *o.Machine.Failure(), o.Machine.CommitTS()
	o.Release()
	switch {
	case runErr != nil || failure.Failed():
		return Commit{}, failed(ctx, op, Unknown, runErr, &failure)
	case commitTS == 0:
		return Commit{}, refused(op, ErrTxnAborted, "", "")
	}
	return Commit{TS: commitTS, Mode: ModeUnknown}, nil
}

// withUnknownOutcome sets the outcome of err to Unknown.
func withUnknownOutcome(err error) error {
	var e *Error
	if errors.As(err, &e) {
		e.Outcome = Unknown
	}
	return err
}
