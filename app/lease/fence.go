package lease

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/ports"
)

// Update is [app.Client.Update] with a fence: the transaction commits only at a timestamp at which the lease is live.
// The fence is a bound on the commit timestamp ([app.AlsoValidUntil]), and sends no request. A transaction without
// writes or locks has no commit timestamp; only its start timestamp is checked against the lease.
//
// The end of the lease cancels the transaction, and the error then matches [ErrLost] or [ErrReleased]. That does not
// mean that the transaction is aborted: [app.OutcomeOf] returns the outcome.
//
// [app.StartAt] with a timestamp from before the acquisition causes [app.ErrMisuse]. So does a write or deletion of the
// lease's own key, which would defeat the fence. Update cannot detect such a write once a [app.Pipelined] transaction
// has flushed it.
func (l *Lease) Update(ctx context.Context, fn func(context.Context, *app.Txn) error, opts ...app.TxnOption) error {
	const op = "fenced update"
	switch {
	case ctx == nil:
		return callerr.Misuse(op, "context", "must not be nil")
	case fn == nil:
		return callerr.Misuse(op, "function", "must not be nil")
	}
	awaitTurn(l.db)
	searchOf(l.db).OnLeaseUse(l.token)
	if err := l.cause(); err != nil {
		return err
	}
	ctx, c := l.enter(ctx)
	outcome := app.Unknown // the outcome if fn panics
	defer func() { l.leave(c, outcome) }()
	fence := app.AlsoValidUntil(func(_ context.Context, at ports.Timestamp) (ports.Timestamp, error) {
		return l.grant(c, at)
	})
	err := l.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		start := l.fencedStart(tx)
		if start < l.acquired { // it could read, or with CausalConsistency commit, under an earlier holder
			return callerr.Misuse(op, "StartAt",
				"the timestamp is from before the lease was acquired; pass a newer one, or omit StartAt")
		}
		if err := l.checkLive(start); err != nil {
			return err
		}
		if err := fn(ctx, tx); err != nil {
			return err
		}
		if _, err := tx.Written(l.key); err == nil {
			return callerr.Misuse(op, "transaction", "it writes the key of its own lease; keep data under other keys")
		}
		return nil
	}, append(slices.Clip(opts), fence)...)
	outcome = app.OutcomeOf(err)
	return withCause(err, l.cause())
}

// withCause makes the error of a cancelled transaction also match cause, the reason why the lease has ended. cause is
// nil if the lease has not ended. The error's outcome is preserved.
func withCause(err, cause error) error {
	interrupted := errors.Is(err, context.Canceled) || errors.Is(err, app.ErrClosed)
	// A cancelled call hides the codes in its context's cause, such as the ErrClosed that has ended a lease.
	hidesClose := errors.Is(cause, app.ErrClosed) && !errors.Is(err, app.ErrClosed)
	if cause == nil || !interrupted || errors.Is(err, cause) && !hidesClose {
		return err
	}
	return fmt.Errorf("%w: %w", cause, err)
}

// call is a running [Lease.Update], or the running function of [Lead]. It is cancelled when the lease ends.
type call struct {
	cancel context.CancelCauseFunc
	// bound is the highest commit timestamp that the call was granted, or 0. The lease's mutex guards it.
	bound ports.Timestamp
}

// enter registers a call, and returns a context that ends with ctx or the lease. The caller must call leave.
func (l *Lease) enter(ctx context.Context) (context.Context, *call) {
	c := new(call)
	ctx, c.cancel = context.WithCancelCause(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls[c] = struct{}{}
	if cause := context.Cause(l.ctx); cause != nil {
		c.cancel(cause)
	}
	return ctx, c
}

// leave unregisters a call. If the outcome is unknown, the call's transaction may still commit, so its bound is kept in
// l.unknownBound.
func (l *Lease) leave(c *call, outcome app.Outcome) {
	c.cancel(nil)
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.calls, c)
	if outcome == app.Unknown {
		l.unknownBound = max(l.unknownBound, c.bound)
	}
}

// checkLive returns why the lease has ended, or nil. It first ends a lease whose confirmed expiry is below at.
func (l *Lease) checkLive(at ports.Timestamp) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.checkLiveLocked(at)
}

func (l *Lease) checkLiveLocked(at ports.Timestamp) error {
	if err := checkExpiry(l.expires, at); err != nil {
		l.endLocked(err)
	}
	return context.Cause(l.ctx)
}

// grant returns the highest commit timestamp that the fence allows for the transaction of c. at is the transaction's
// lowest possible commit timestamp. grant fails once the lease has ended.
func (l *Lease) grant(c *call, at ports.Timestamp) (ports.Timestamp, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkLiveLocked(at); err != nil {
		return 0, err
	}
	bound := commitBound(l.expires, at)
	c.bound = max(c.bound, bound)
	return bound, nil
}

// pendingBound returns the highest timestamp at which a transaction of an ended lease can still commit, or 0.
func (l *Lease) pendingBound() ports.Timestamp {
	l.mu.Lock()
	defer l.mu.Unlock()
	bound := l.unknownBound
	for c := range l.calls {
		bound = max(bound, c.bound)
	}
	return bound
}
