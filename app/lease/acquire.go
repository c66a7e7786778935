package lease

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

const (
	acquireOp = "acquire lease"
	// maxTries is the number of attempts after which TryAcquire gives up.
	maxTries = 3
)

// Acquire waits until key has no live holder, and returns the lease. It polls at least once a second, also through
// outages of the cluster. Waiters are not served in order, so a caller that releases the lease and at once acquires it
// again can starve the others. The caller must call [Lease.Release].
//
// ctx limits only the wait, not the lease. If ctx ends first, the error matches ctx's error, and also [ErrHeld] if the
// last attempt found a holder. If the error's outcome is [app.Unknown], an attempt may have written a lease record,
// which blocks the key until the record expires. A key whose value is not a lease record causes [ErrFormat].
func Acquire(ctx context.Context, db *app.Client, key []byte, opts ...Option) (*Lease, error) {
	c, err := newCampaign(ctx, db, key, opts)
	if err != nil {
		return nil, err
	}
	var last error
	for failures := 1; ; failures++ {
		attemptCtx, cancel := context.WithTimeout(ctx, localLifetime(c.ttl)/2) // isFresh would reject a slower attempt
		l, err := c.attempt(attemptCtx)
		cancel()
		switch {
		case err == nil:
			return l, nil
		case ctx.Err() != nil:
			if last == nil {
				last = err
			}
			return nil, c.interrupted(ctx, last)
		case !errors.Is(err, ErrHeld) && !app.Retryable(err) && app.OutcomeOf(err) != app.Unknown:
			return nil, err
		}
		last = err
		sleep(ctx, db, backoff(failures, c.lastStart))
	}
}

// TryAcquire is like [Acquire], but fails with [ErrHeld] if key has a live holder, and returns an error during an
// outage instead of waiting. It takes over an expired record at once.
func TryAcquire(ctx context.Context, db *app.Client, key []byte, opts ...Option) (*Lease, error) {
	c, err := newCampaign(ctx, db, key, opts)
	if err != nil {
		return nil, err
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

// campaign is the state of one call of Acquire or TryAcquire.
type campaign struct {
	settings
	db  *app.Client
	key []byte
	// unused lists the tokens of attempts that may have committed, but returned no lease.
	unused []ports.Timestamp
	// lastStart is the start timestamp of the last transaction.
	lastStart ports.Timestamp
}

// newCampaign checks the arguments of an acquisition.
func newCampaign(ctx context.Context, db *app.Client, key []byte, opts []Option) (*campaign, error) {
	if err := checkCall(ctx, acquireOp, db); err != nil {
		return nil, err
	}
	switch limit := db.Limits().Key; {
	case len(key) == 0:
		return nil, misuse(acquireOp, "key", "empty")
	case len(key) > limit:
		return nil, &app.Error{
			Code: app.ErrTooLarge, Op: acquireOp, Outcome: app.NotApplied, Argument: "key", Size: len(key), Limit: limit,
		}
	}
	s, err := settingsOf(acquireOp, opts)
	if err != nil {
		return nil, err
	}
	return &campaign{settings: s, db: db, key: bytes.Clone(key)}, nil
}

// attempt tries to acquire the lease in one transaction.
func (c *campaign) attempt(ctx context.Context) (*Lease, error) {
	began := time.Now()
	var written *Holder
	var commit app.Commit
	err := updateRecord(ctx, c.db, func(ctx context.Context, tx *app.Txn) error {
		start := tx.StartTS()
		written, c.lastStart = nil, start
		record, err := readRecord(ctx, tx, c.key)
		if err != nil || !mayAcquire(record, start, c.unused) {
			return err // nil if the lease is held: an error would make metrics count each poll as a failed call
		}
		written = &Holder{Key: c.key, Value: c.value, Token: start, Expires: later(start, c.ttl)}
		return tx.Put(c.key, written.encode())
	}, app.ReportCommit(&commit))
	switch {
	case err == nil && written == nil:
		return nil, ErrHeld
	case err == nil && isFresh(c.ttl, time.Since(began), written.Token, commit.TS):
		return hold(c.db, written, c.ttl, commit.TS, began), nil
	case err == nil:
		err = &app.Error{
			Code: app.ErrUnavailable, Op: acquireOp, Outcome: app.Unknown, Text: "it took more than a third of the TTL",
		}
	}
	c.unused = slices.DeleteFunc(c.unused, func(token ports.Timestamp) bool { return later(token, c.ttl) < c.lastStart })
	if written != nil && app.OutcomeOf(err) == app.Unknown {
		c.unused = append(c.unused, written.Token)
	}
	return nil, err
}

// interrupted returns the error of a campaign whose context has ended. last is the error of its last attempt.
func (c *campaign) interrupted(ctx context.Context, last error) error {
	e := &app.Error{
		Code: app.ErrCancelled, Op: acquireOp, Outcome: app.NotApplied, Text: "last attempt: " + last.Error(),
		Err: errors.Join(ctx.Err(), context.Cause(ctx), last),
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		e.Code = app.ErrUnavailable
	}
	if len(c.unused) > 0 {
		e.Outcome = app.Unknown
	}
	return e
}

// sleep waits until d has passed, ctx is done or the client is closed.
func sleep(ctx context.Context, db *app.Client, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	case <-db.Done():
	}
}
