package app

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx/ports"
)

// ValidUntil bounds a transaction's commit timestamp, for instance by the lease of the schema that its writes are based
// on. Before the first prewrite the commit calls fn with the lowest timestamp at which it can still commit, and fn
// returns the highest one that it accepts. If the commit timestamp turns out to be higher, the commit calls fn again
// with that timestamp. Unlike [CheckCommitTS], the option keeps one-phase and async commit: a store that would exceed
// the bound falls back to two-phase commit. A [Pipelined] transaction that has flushed asks only for its commit
// timestamp.
//
// If fn returns an error or a timestamp below at, the transaction is aborted with [ErrAssertion], which wraps that
// error, and [Client.Update] does not retry it. A commit whose [Txn.AssertExists] or [Txn.AssertAbsent] has failed
// calls fn once more, with the current timestamp, and reports a refusal in place of the assertion: an outdated schema
// can make assertions fail.
//
// fn gets the commit's context and runs on its goroutine. It must not use the transaction, and must return quickly,
// because no heartbeats are sent meanwhile. If it panics, the transaction is aborted and the panic continues. A
// transaction without writes or locks does not call it.
func ValidUntil(fn func(ctx context.Context, at ports.Timestamp) (ports.Timestamp, error)) TxnOption {
	return validUntil(fn)
}

type validUntil func(context.Context, ports.Timestamp) (ports.Timestamp, error)

func (o validUntil) applyTxn(t *Txn) { t.ensureEngine().validUntil = o }

// bounded reports whether the transaction has [ValidUntil]. e may be nil.
func (e *engineSettings) bounded() bool { return e != nil && e.validUntil != nil }

// askBound returns the highest commit_ts that [ValidUntil] accepts, or 0 after an error.
func (e *engineSettings) askBound(ctx context.Context, at ports.Timestamp) (until ports.Timestamp) {
	if until, e.boundErr = e.validUntil(ctx, at); e.boundErr != nil {
		return 0
	}
	return until
}

// explainAssertion completes the [ErrAssertion] of a commit with [ValidUntil]. If a store has reported the failed
// assertion, it first asks whether the transaction is still valid. It returns other errors unchanged, and so one whose
// outcome is unknown: the transaction's own commit can make the assertion of a retried prewrite fail.
func (t *Txn) explainAssertion(ctx context.Context, op string, deadline ports.Instant, err error) error {
	if !t.engine.bounded() {
		return err
	}
	var e *Error
	if !errors.As(err, &e) || e.Code != ErrAssertion || e.Outcome != Aborted {
		return err
	}
	if e.Key != nil {
		now, tsErr := t.snapshot.client.timestamp(ctx, op, deadline)
		if tsErr != nil || t.engine.askBound(ctx, now) >= now {
			return err
		}
		e = newError(op, ErrAssertion, "", "the transaction is no longer valid")
		e.StartTS = t.startTS
	}
	e.Err = withoutCodes(t.engine.boundErr)
	return e
}
