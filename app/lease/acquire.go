package lease

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

const (
	acquireOp = "acquire lease"
	// maxTries is the number of attempts after which TryAcquire gives up.
	maxTries = 3
)

// Acquire waits until key has no live holder, and returns the lease. It polls at least once a second, also through
// outages and flashbacks, which it reports to the client's logger. Waiters are not served in order, so a caller that
// releases the lease and at once acquires it again can starve the others. After two failed attempts to write the
// record, Acquire gives other candidates half a TTL before each further one. A flashback may erase a live record, so
// Acquire writes none until a TTL after it has met the flashback. If it has not noticed the flashback, it acquires the
// lease at once. The caller must call [Lease.Release].
//
// ctx limits only the wait, not the lease. If ctx ends first, the error matches ctx's error, and also [ErrHeld] if the
// last attempt found a holder. If the error's outcome is [app.Unknown], an attempt may have written a lease record. It
// is deleted in the background, and blocks the key until it expires only if the cluster does not respond or the client
// is closed first. A key whose value is not a lease record causes [ErrFormat].
//
// Once Acquire has read the key, it retries for a minute if an address leads to another cluster or to a server that is
// not TiKV.
func Acquire(ctx context.Context, db *app.Client, key []byte, opts ...Option) (*Lease, error) {
	return awaitLease(ctx, db, key, opts, false)
}

// awaitLease implements Acquire. heldBefore means that the caller has held the lease with the same arguments.
func awaitLease(ctx context.Context, db *app.Client, key []byte, opts []Option, heldBefore bool) (*Lease, error) {
	c, err := newCampaign(ctx, db, key, opts)
	if err != nil {
		return nil, err
	}
	defer c.cleanUp()
	c.running = heldBefore
	var last error
	for polls := 1; ; polls++ {
		l, err := c.poll(ctx)
		switch {
		case err == nil:
			return l, nil
		case ctx.Err() != nil:
			if last == nil {
				last = err
			}
			return nil, c.interrupted(ctx, last)
		case !isTransient(err) && !c.allowRetry(err):
			return nil, err
		}
		c.metFlashback = c.metFlashback || isFlashback(err) && !isFlashback(last)
		last = err
		c.report(ctx, err)
		sleep(ctx, db, backoff(polls, searchOf(db).JitterSeed(c.lastSeen)))
	}
}

// isTransient reports whether a campaign continues after err.
func isTransient(err error) bool {
	return errors.Is(err, ErrHeld) || app.Retryable(err) || app.OutcomeOf(err) == app.Unknown || isFlashback(err)
}

// isFlashback reports whether a call has failed because a flashback has closed its region.
func isFlashback(err error) bool {
	e, ok := errors.AsType[*app.Error](err)
	return ok && e.Fault == ports.FaultFlashbackInProgress
}

// TryAcquire is like [Acquire], but fails with [ErrHeld] if key has a live holder, and returns an error during an
// outage instead of waiting. It takes over an expired record at once.
func TryAcquire(ctx context.Context, db *app.Client, key []byte, opts ...Option) (*Lease, error) {
	c, err := newCampaign(ctx, db, key, opts)
	if err != nil {
		return nil, err
	}
	defer searchOf(db).BeginOperation(ctx, "acquisition")()
	defer c.cleanUp()
	switch record, err := c.liveRecord(ctx); {
	case err != nil:
		return nil, err
	case record != nil:
		return nil, ErrHeld
	}
	var unknown error
	for range maxTries {
		l, err := c.attempt(ctx)
		switch {
		case app.OutcomeOf(err) == app.Unknown:
			unknown = err
		case err == nil || unknown == nil || errors.Is(err, ErrHeld):
			return l, err
		default:
			return nil, errors.Join(err, unknown)
		}
	}
	return nil, unknown
}
