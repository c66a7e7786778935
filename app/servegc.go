package app

import (
	"context"
	"errors"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// defaultGCInterval is the maximum default interval between GC rounds.
const defaultGCInterval = 10 * time.Minute

// Bounds of the backoff after a failed round.
const (
	minGCBackoff = time.Second
	maxGCBackoff = time.Minute
)

// ServeGC runs rounds of [Admin.GC] until ctx ends or the client is closed. It returns the context's error, or the
// reason why it could not start. Later errors are logged, and the round is retried. Any number of processes may run it
// on one cluster; they stagger their rounds.
func (a *Admin) ServeGC(ctx context.Context, keep time.Duration, opts ...GCOption) error {
	const op = "serve GC"
	r := gcRound{admin: a, op: op, keep: keep, settings: gcSettingsOf(opts)}
	interval := r.settings.interval
	switch {
	case r.settings.dryRun:
		return misuse(op, "DryRun", "not with ServeGC; see GC")
	case interval < 0:
		return misuse(op, "Every", "negative")
	case interval == 0:
		interval = min(keep, defaultGCInterval)
	}
	if err := r.check(ctx); err != nil && !errors.Is(err, ErrUnavailable) {
		return err
	}
	c := a.client
	random, backoff, last := sm.NewRand(c.driver.Draw()), minGCBackoff, ports.Instant(0)
	for unfinished := false; ; {
		r.report = GCReport{}
		var err error
		if !unfinished { // retry at once: the failed round may have advanced the safe point, so none would be due
			err = r.waitUntilDue(ctx, interval, last, &random)
		}
		if err == nil {
			last = c.driver.Now()
			err = r.check(ctx)
		}
		if err == nil {
			err = r.run(ctx)
			unfinished = err != nil
			c.notifyWork(ctx, ports.Background{
				Job: "collect garbage", Items: r.report.Locks, Elapsed: c.driver.Now().Sub(last), Err: err,
			})
		}
		if err != nil && (ctx.Err() != nil || errors.Is(err, ErrClosed)) {
			return err
		}
		if r.settings.onRound != nil {
			r.settings.onRound(r.report, err)
		}
		if err == nil {
			backoff = minGCBackoff
			continue
		}
		if c.settings.logger != nil {
			c.settings.logger.Warn("garbage collection failed and will be repeated", "error", err)
		}
		if err := c.driver.Await(ctx, backoff); err != nil {
			return driverError(ctx, op, Unknown, err)
		}
		backoff = min(2*backoff, maxGCBackoff)
	}
}

// waitUntilDue waits until the txn safe point is older than keep plus interval plus a random jitter. All collectors
// share that safe point, which staggers their rounds. It also waits for interval after last, the start of this
// collector's previous round, since a barrier may have held that round back.
func (r *gcRound) waitUntilDue(ctx context.Context, interval time.Duration, last ports.Instant, random *sm.Rand) error {
	c := r.admin.client
	jitter := time.Duration(random.Below(uint64(interval/4 + 1)))
	for {
		state, err := r.admin.gcState(ctx, r.op)
		if err != nil {
			return err
		}
		now, err := c.timestamp(ctx, r.op, c.deadline(ctx))
		if err != nil {
			return err
		}
		age := time.Duration(now.Physical()-state.TxnSafePoint.Physical()) * time.Millisecond
		left := r.keep + interval + jitter - age
		if last != 0 {
			left = max(left, interval-c.driver.Now().Sub(last))
		}
		if left <= 0 {
			return nil
		}
		if err := c.driver.Await(ctx, left); err != nil {
			return driverError(ctx, r.op, NotApplied, err)
		}
	}
}
