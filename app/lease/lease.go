package lease

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/app/internal/clientaccess"
	"github.com/tikvx/tikvx/internal/retrylog"
	"github.com/tikvx/tikvx/ports"
)

// Lease is a holder's lease on one key, from its acquisition until it is lost or released. It is renewed in the
// background, and is safe for concurrent use.
type Lease struct {
	db         *app.Client
	key, value []byte
	ttl        time.Duration
	token      ports.Timestamp
	// acquired is the commit timestamp of the acquisition.
	acquired ports.Timestamp

	ctx    context.Context
	cancel context.CancelCauseFunc
	// timer fires when the lease has not been renewed for its localLifetime.
	timer *time.Timer
	// renewing is closed when the renewals have stopped.
	renewing chan struct{}
	log      retrylog.Loop
	// awaitResumption blocks while a search pauses the lease's goroutines.
	awaitResumption func()

	// mu guards the fields below, and ensures that grant returns no commit bound after the lease has ended. It is never
	// held during a call of the client.
	mu sync.Mutex
	// expires is the expiry that the last confirmed acquisition or renewal has written.
	expires ports.Timestamp
	// renewalErr is the error of the last renewal, or nil.
	renewalErr error
	// calls is the set of the running calls that end with the lease.
	calls map[*call]struct{}
	// unknownBound is the highest bound of a finished transaction whose outcome is unknown, or 0.
	unknownBound ports.Timestamp
}

// String returns a fixed text, so that printing a lease does not read the state that other goroutines change.
func (*Lease) String() string { return "lease.Lease" }

// GoString is [Lease.String] for the verb %#v.
func (l *Lease) GoString() string { return l.String() }

// hold returns the lease for a record that was committed at acquired, by an attempt that started at began.
func hold(db *app.Client, record *Holder, ttl time.Duration, acquired ports.Timestamp, began time.Time) *Lease {
	l := &Lease{
		db: db, key: record.Key, value: record.Value, ttl: ttl, token: record.Token, acquired: acquired,
		timer: time.NewTimer(time.Until(began.Add(localLifetime(ttl)))), renewing: make(chan struct{}),
		expires: record.Expires, calls: map[*call]struct{}{}, log: retrylog.Loop{Logger: clientaccess.Of(db).Logger()},
	}
	searchOf(db).OnLeaseUse(l.token)
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	l.awaitResumption = searchOf(db).OnLease(l.ctx, l.expiry, ttl-localLifetime(ttl))
	stop := clientaccess.Of(db).OnClose(func() { l.end(lostByClose()) })
	clientaccess.Of(db).Driver().Go(nil, func() {
		defer stop()
		l.awaitEnd()
	})
	clientaccess.Of(db).Driver().Go(nil, func() { l.keepRenewing(began) })
	return l
}

// Context returns a context that ends with the lease. Its [context.Cause] matches [ErrReleased] or [ErrLost]. A lease
// is lost in three cases: two thirds of the TTL have passed since its last successful renewal began; the holder finds
// that its record has expired or was changed; or the client is closed.
func (l *Lease) Context() context.Context { return l.ctx }

// Token returns the fencing token: the start timestamp of the acquisition, which is greater than the token of every
// earlier holder of the key. Another system can fence writes by rejecting tokens below the highest that it has seen.
func (l *Lease) Token() ports.Timestamp {
	searchOf(l.db).OnTimestampUse("Lease.Token")
	return l.token
}

// Release ends the lease, and deletes its record, so that a successor need not wait for the expiry. It leaves the
// record of another holder alone. If a fenced commit may still take effect, Release first waits until that is no longer
// possible, which takes about a second. If ctx ends first, Release fails, and the deletion continues in the background.
// After an error the record may stay until it expires. Release may be called again, and after the lease was lost. If
// ctx is cancelled by the end of the lease, as [Lease.Context] is, Release ignores the cancellation and respects only
// ctx's deadline.
func (l *Lease) Release(ctx context.Context) error {
	if ctx == nil {
		return callerr.Misuse("release lease", "context", "must not be nil")
	}
	awaitTurn(l.db)
	searchOf(l.db).AwaitStep("release")
	defer searchOf(l.db).ContinueOperation()()
	searchOf(l.db).OnLeaseUse(l.token)
	l.end(ErrReleased)
	if errors.Is(context.Cause(ctx), l.cause()) {
		deadline, limited := ctx.Deadline()
		ctx = context.WithoutCancel(ctx)
		if limited {
			var cancel context.CancelFunc
			ctx, cancel = context.WithDeadline(ctx, deadline)
			defer cancel()
		}
	}
	err := l.deleteRecord(ctx)
	if err != nil && (ctx.Err() != nil || app.Retryable(err) || app.OutcomeOf(err) == app.Unknown) {
		// After another failure the record expires by itself.
		inBackground(l.db, cleanupTimeout(l.ttl), func(ctx context.Context) { _ = l.deleteRecord(ctx) })
	}
	return err
}

// deleteRecord deletes the record of an ended lease, after the lease's last possible commit.
func (l *Lease) deleteRecord(ctx context.Context) error {
	var afterPending app.TxnOption
	if bound := l.pendingBound(); bound != 0 {
		afterPending = app.CommitAfter(bound)
	}
	select {
	case <-l.renewing:
	case <-ctx.Done():
	}
	return updateRecord(ctx, l.db, func(ctx context.Context, tx *app.Txn) error {
		record, err := readRecord(ctx, tx, l.key)
		if record == nil || record.Token != l.token {
			return err
		}
		return tx.Delete(l.key)
	}, afterPending)
}

// awaitEnd ends the lease when its local lifetime is over, and logs a loss. It has a goroutine of its own, because a
// renewal can block.
func (l *Lease) awaitEnd() {
	defer l.timer.Stop()
	select {
	case <-l.ctx.Done():
	case <-l.timer.C:
		l.awaitResumption()
		l.timeOut()
	}
	if cause := context.Cause(l.ctx); errors.Is(cause, ErrLost) && !errors.Is(cause, app.ErrClosed) {
		l.log.Lost(l.ctx, "a lease is lost", cause, "token", uint64(l.token))
	}
}

func (l *Lease) expiry() ports.Timestamp {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.expires
}

// timeOut ends a lease whose local lifetime is over.
func (l *Lease) timeOut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	reason := "it was not renewed in time"
	if l.renewalErr != nil {
		reason += "; last renewal: " + textOf(l.renewalErr) // not wrapped: OutcomeOf must not report the renewal
	}
	l.endLocked(lost(reason))
}

// end ends the lease and cancels its calls. Only the first cause counts.
func (l *Lease) end(cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endLocked(cause)
}

func (l *Lease) endLocked(cause error) {
	if l.ctx.Err() != nil {
		return
	}
	l.cancel(cause)
	for c := range l.calls {
		c.cancel(cause)
	}
}

// cause returns why the lease has ended, or nil. If the client is closed, cause ends the lease itself, since Close may
// not have done so yet.
func (l *Lease) cause() error {
	select {
	case <-l.db.Done():
		l.end(lostByClose())
	default:
	}
	return context.Cause(l.ctx)
}
