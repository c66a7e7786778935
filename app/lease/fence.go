package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/app/internal/clientaccess"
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
	if err := l.use(); err != nil {
		return err
	}
	f := &fence{lease: l}
	return f.run(ctx, func(ctx context.Context) error {
		return l.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			if err := l.checkStart(op, tx); err != nil {
				return err
			}
			if err := fn(ctx, tx); err != nil {
				return err
			}
			return l.beforeCommit(op, tx)
		}, f.addTo(opts)...)
	})
}

// Begin is [app.Client.Begin] with the fence of [Lease.Update]: the transaction commits only at a timestamp at which
// the lease is live. The caller commits or rolls back the transaction. Begin fails if the lease has ended.
//
// The end of the lease cancels the transaction's Commit, whether that is running or called later. The error then
// matches [ErrLost] or [ErrReleased], and [app.OutcomeOf] returns the outcome. [Lease.Release] waits for a commit in
// flight, but not for an open transaction. The end of the lease does not cancel the transaction's other calls or
// release its locks, so give these calls [Lease.Context], and defer Rollback.
//
// Update's rules for a transaction without writes, for [app.StartAt] and for the lease's own key apply too. If the
// transaction has written that key, Commit rolls it back.
func (l *Lease) Begin(ctx context.Context, opts ...app.TxnOption) (*app.Txn, error) {
	const op = "fenced begin"
	if ctx == nil {
		return nil, callerr.Misuse(op, "context", "must not be nil")
	}
	if err := l.use(); err != nil {
		return nil, err
	}
	f := &fence{lease: l}
	tx, err := l.db.Begin(ctx, f.addTo(opts)...)
	if err != nil {
		return nil, withCause(err, l.cause())
	}
	if err := l.checkStart(op, tx); err != nil {
		_ = tx.Rollback(ctx) // it only releases a GC barrier, and cannot fail
		return nil, err
	}
	clientaccess.Of(l.db).AroundCommit(tx, func(ctx context.Context, commit func(context.Context) error) error {
		searchOf(l.db).OnLeaseUse(l.token) // another task may commit
		if err := l.beforeCommit("fenced commit", tx); err != nil {
			return cmp.Or(tx.Rollback(ctx), err)
		}
		return f.run(ctx, commit)
	})
	return tx, nil
}

// use tells a search that the caller fences a transaction with the lease. It returns why the lease has ended, or nil.
func (l *Lease) use() error {
	awaitTurn(l.db)
	searchOf(l.db).OnLeaseUse(l.token)
	return l.cause()
}

// checkStart checks that a transaction has begun while the lease was live.
func (l *Lease) checkStart(op string, tx *app.Txn) error {
	start := l.startOf(tx)
	if start < l.acquired { // it could read, or with CausalConsistency commit, under an earlier holder
		return callerr.Misuse(op, "StartAt",
			"the timestamp is from before the lease was acquired; pass a newer one, or omit StartAt")
	}
	return l.checkLive(start)
}

// beforeCommit tells a search that the next commit is fenced, and checks that it does not write the lease's key.
func (l *Lease) beforeCommit(op string, tx *app.Txn) error {
	searchOf(l.db).OnFence()
	if _, err := tx.Written(l.key); err == nil {
		return callerr.Misuse(op, "transaction", "it writes the key of its own lease; keep data under other keys")
	}
	return nil
}

// fence bounds the commit timestamps of one [Lease.Update], or of one transaction of [Lease.Begin].
//
// The lease's expiry alone would be no safe bound: after a release, a successor can acquire the lease before that
// expiry. The lease therefore grants no bound once it has ended, and its release commits after all bounds that a
// transaction can still use.
type fence struct {
	lease *Lease
	// bound is the highest commit timestamp that was granted, or 0. The lease's mutex guards it.
	bound ports.Timestamp
}

// addTo returns opts with the option that bounds the commit timestamp. The commit must happen inside run.
func (f *fence) addTo(opts []app.TxnOption) []app.TxnOption {
	return append(slices.Clip(opts), app.AlsoValidUntil(f.grant))
}

// run calls commit with a context that ends with ctx or the lease. A release takes the fence's bound into account until
// commit has returned a known outcome.
func (f *fence) run(ctx context.Context, commit func(context.Context) error) error {
	l := f.lease
	ctx, c := l.enter(ctx, f)
	outcome := app.Unknown // the outcome if commit panics
	defer func() { l.leave(c, outcome) }()
	err := commit(ctx)
	outcome = app.OutcomeOf(err)
	return withCause(err, l.cause())
}

// grant returns the highest commit timestamp that the fence allows. at is the transaction's lowest possible commit
// timestamp. grant fails once the lease has ended.
func (f *fence) grant(_ context.Context, at ports.Timestamp) (ports.Timestamp, error) {
	l := f.lease
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkLiveLocked(at); err != nil {
		return 0, err
	}
	bound := commitBound(l.expires, at)
	f.bound = max(f.bound, bound)
	return bound, nil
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

// call is a running [Lease.Update], the running commit of a transaction of [Lease.Begin], or the running function of
// [Lead]. It is cancelled when the lease ends.
type call struct {
	cancel context.CancelCauseFunc
	fence  *fence
}

// enter registers a call, and returns a context that ends with ctx or the lease. The caller must call leave.
func (l *Lease) enter(ctx context.Context, f *fence) (context.Context, *call) {
	c := &call{fence: f}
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
		l.unknownBound = max(l.unknownBound, c.fence.bound)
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

// pendingBound returns the highest timestamp at which a transaction of an ended lease can still commit, or 0.
func (l *Lease) pendingBound() ports.Timestamp {
	l.mu.Lock()
	defer l.mu.Unlock()
	bound := l.unknownBound
	for c := range l.calls {
		bound = max(bound, c.fence.bound)
	}
	return bound
}
