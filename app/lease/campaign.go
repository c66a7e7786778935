package lease

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/app/internal/clientaccess"
	retry "github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/internal/errscope"
	"github.com/tikvx/tikvx/internal/retrylog"
	"github.com/tikvx/tikvx/ports"
)

const campaignFails = "a lease cannot be acquired"

// campaign is the state of one call of Acquire or TryAcquire.
type campaign struct {
	settings
	db  *app.Client
	key []byte
	// unused lists the tokens of attempts that may have committed, but returned no lease.
	unused []ports.Timestamp
	// lastSeen is the last timestamp that the campaign has received from PD.
	lastSeen ports.Timestamp

	// failedWrites counts the attempts that have failed after they began to write, since a holder was last seen to renew.
	failedWrites int
	// forgiven is set if the campaign has been spared one yield in that time.
	forgiven bool
	// holder is the live record that the last poll has found, or nil. freeSince is the time of the first poll that found
	// none after the last attempt or live record, or zero.
	holder    *Holder
	freeSince time.Time
	// metFlashback is set from the first rejection by a flashback until heldUntil is updated. heldUntil is the last
	// timestamp at which a holder whose record a flashback has erased or replaced can rely on its lease.
	metFlashback bool
	heldUntil    ports.Timestamp

	// running is set once the key has been read, which shows that the client's settings are right.
	running     bool
	wrongServer retry.WrongServer

	log retrylog.Loop
	// failure is the error that the campaign warns of. It is nil while the campaign only waits for a holder.
	failure error
}

// newCampaign checks the arguments of an acquisition.
func newCampaign(ctx context.Context, db *app.Client, key []byte, opts []Option) (*campaign, error) {
	if err := checkCall(ctx, acquireOp, db); err != nil {
		return nil, err
	}
	switch limit := db.Limits().Key; {
	case len(key) == 0:
		return nil, callerr.Misuse(acquireOp, "key", "empty")
	case len(key) > limit:
		return nil, &app.Error{
			Code: app.ErrTooLarge, Op: acquireOp, Outcome: app.NotApplied, Argument: "key", Size: len(key), Limit: limit,
		}
	}
	s, err := settingsOf(acquireOp, opts)
	if err != nil {
		return nil, err
	}
	logger := clientaccess.Of(db).Logger()
	return &campaign{settings: s, db: db, key: bytes.Clone(key), log: retrylog.Loop{Logger: logger}}, nil
}

// poll reads the record, and tries to acquire the lease if it is free.
func (c *campaign) poll(ctx context.Context) (*Lease, error) {
	defer searchOf(c.db).BeginOperation(ctx, "acquisition")()
	defer c.log.Pending(ctx, campaignFails, c.failure)()
	readCtx, cancelRead := context.WithTimeout(ctx, acquisitionTimeout(c.ttl))
	defer cancelRead()
	if c.metFlashback {
		now, err := c.db.Timestamp(readCtx)
		if err != nil {
			return nil, err
		}
		c.metFlashback, c.heldUntil = false, later(now, c.ttl)
	}
	record, err := c.liveRecord(readCtx)
	if err != nil {
		return nil, err
	}
	c.running = true
	c.observe(record)
	own := record != nil && slices.Contains(c.unused, record.Token)
	switch yields := mustYield(c.failedWrites); {
	case record != nil && !own:
		c.wrongServer = retry.WrongServer{}
		searchOf(c.db).OnLeaseWait()
		return nil, ErrHeld
	case yields && own:
		ctx, cancel := context.WithTimeout(ctx, cleanupTimeout(c.ttl))
		defer cancel()
		c.deleteUnused(ctx)
		return nil, c.failure
	case yields && time.Since(c.freeSince) < yieldTime(c.ttl):
		return nil, c.failure
	}
	c.freeSince = time.Time{}
	ctx, cancel := context.WithTimeout(ctx, acquisitionTimeout(c.ttl))
	defer cancel()
	return c.attempt(ctx)
}

// liveRecord returns the newest committed record if it is live, and otherwise nil. It reads with [app.Client.Get],
// which ignores the lock of a renewal. A read at a timestamp would push that lock's min_commit_ts, and frequent polls
// would keep a distant holder's two-phase commit from ever succeeding.
func (c *campaign) liveRecord(ctx context.Context) (*Holder, error) {
	record, err := readRecord(ctx, newest{c.db}, c.key)
	if record == nil {
		return nil, err
	}
	now, err := c.db.Timestamp(ctx)
	if err != nil {
		return nil, err
	}
	c.lastSeen = now
	if !isLive(record, now) {
		return nil, nil
	}
	return record, nil
}

// observe updates the campaign for the live record that a poll has found, or nil.
func (c *campaign) observe(record *Holder) {
	if isRenewal(c.holder, record) {
		c.failedWrites, c.forgiven = 0, false
	}
	// Another candidate's record shows that writes succeed, so the failures may have been those of an outage. A healthy
	// candidate would otherwise yield to each slow one in turn.
	if record != nil && !slices.Contains(c.unused, record.Token) && mustYield(c.failedWrites) && !c.forgiven {
		c.failedWrites, c.forgiven = 1, true
	}
	c.holder = record
	switch {
	case record != nil:
		c.freeSince = time.Time{}
	case c.freeSince.IsZero():
		c.freeSince = time.Now()
	}
}

// allowRetry records an error that is final for a single call, and reports whether the campaign continues.
func (c *campaign) allowRetry(err error) bool {
	var e *app.Error
	return c.running && errors.As(err, &e) && c.wrongServer.Allow(clientaccess.Of(c.db).Driver().Now(), e.Cause)
}

// report logs the error of a poll. Waiting for a holder is no failure, unless the campaign yields: the record may then
// be that of another candidate that is too slow.
func (c *campaign) report(ctx context.Context, err error) {
	switch {
	case !errors.Is(err, ErrHeld):
		c.failure = err
	case !mustYield(c.failedWrites):
		c.failure = nil
		c.log.Succeeded()
		return
	}
	c.log.Failed(ctx, campaignFails, c.failure)
}

// attempt tries to acquire the lease in one transaction.
func (c *campaign) attempt(ctx context.Context) (*Lease, error) {
	began := time.Now()
	var written *Holder
	var commit app.Commit
	err := updateRecord(ctx, c.db, func(ctx context.Context, tx *app.Txn) error {
		start := tx.StartTS()
		written, c.lastSeen = nil, start
		record, err := readRecord(ctx, tx, c.key)
		if err != nil || !mayAcquire(record, start, c.unused) || start <= c.heldUntil {
			return err // nil if the lease is held: an error would make metrics count each poll as a failed call
		}
		written = &Holder{Key: c.key, Value: c.value, Token: start, Expires: later(start, c.ttl)}
		return tx.Put(c.key, announce(c.db, written))
	}, app.ReportCommit(&commit))
	switch {
	case err == nil && written == nil:
		return nil, ErrHeld
	case err == nil && isFresh(c.ttl, time.Since(began), written.Token, commit.TS):
		c.unused = nil // their writes have been replaced, or will conflict
		return hold(c.db, written, c.ttl, commit.TS, began), nil
	case err == nil:
		err = &app.Error{
			Code: app.ErrUnavailable, Op: acquireOp, Outcome: app.Unknown,
			Text: "it took more than a third of the TTL; retry, or choose a longer TTL",
		}
	}
	c.unused = slices.DeleteFunc(c.unused, func(token ports.Timestamp) bool { return later(token, c.ttl) < c.lastSeen })
	if written != nil && app.OutcomeOf(err) == app.Unknown {
		c.unused = append(c.unused, written.Token)
	}
	if written != nil && !awaitedLock(err) {
		c.failedWrites++
	}
	return nil, err
}

// awaitedLock reports whether a call has failed while it waited for the lock of another transaction.
func awaitedLock(err error) bool {
	e, ok := errors.AsType[*app.Error](err)
	return ok && e.Awaited.Holder != 0
}

// cleanUp ends a campaign. It deletes a record that the campaign may have left, in the background.
func (c *campaign) cleanUp() {
	if len(c.unused) > 0 {
		inBackground(c.db, cleanupTimeout(c.ttl), c.deleteUnused)
	}
}

// deleteUnused deletes the record, unless it belongs to a live holder. It deletes a missing or expired record, too: a
// prewrite of this campaign may still be in flight, and then fails with a write conflict.
func (c *campaign) deleteUnused(ctx context.Context) {
	// After a failure the record expires by itself.
	_ = updateRecord(ctx, c.db, func(ctx context.Context, tx *app.Txn) error {
		record, err := readRecord(ctx, tx, c.key)
		if err != nil || !mayAcquire(record, tx.StartTS(), c.unused) {
			return err
		}
		return tx.Delete(c.key)
	}, nil)
}

// interrupted returns the error of a campaign whose context has ended. last is the error of its last attempt.
func (c *campaign) interrupted(ctx context.Context, last error) error {
	e := &app.Error{
		Code: app.ErrCancelled, Op: acquireOp, Outcome: app.NotApplied, Text: "last attempt: " + textOf(last),
		Err: errors.Join(ctx.Err(), errscope.Cause(ctx), last),
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		e.Code = app.ErrUnavailable
	}
	if len(c.unused) > 0 {
		e.Outcome = app.Unknown
	}
	return e
}
