package app

import (
	"context"
	"errors"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// defaultGCInterval bounds the time between two rounds that are chosen by default.
const defaultGCInterval = 10 * time.Minute

// Pauses after a round that has failed.
const (
	minGCPause = time.Second
	maxGCPause = time.Minute
)

// ServeGC collects garbage again and again until ctx ends or the client is closed. It returns the error of the context,
// or the reason why it could not begin. What fails later is logged and repeated. Any number of processes may run it for
// one cluster: they start one round after the other, not all at once. See [Admin.GC] for what it does.
func (a *Admin) ServeGC(ctx context.Context, keep time.Duration, opts ...GCOption) error {
	const op = "serve GC"
	r := gcRound{admin: a, op: op, keep: keep, settings: gcSettingsOf(opts)}
	interval := r.settings.every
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
	random, pause, last := sm.NewRand(c.driver.Draw()), minGCPause, ports.Instant(0)
	for unfinished := false; ; {
		r.report = GCReport{}
		var err error
		if !unfinished { // a round that has failed has moved the safe point, by which the next one would not be due
			err = r.await(ctx, interval, last, &random)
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
			pause = minGCPause
			continue
		}
		if c.settings.logger != nil {
			c.settings.logger.Warn("garbage collection failed and will be repeated", "error", err)
		}
		if err := c.driver.Await(ctx, pause); err != nil {
			return broken(ctx, op, Unknown, err)
		}
		pause = min(2*pause, maxGCPause)
	}
}

// await waits until the next round is due: when the txn safe point, which all collectors of a cluster have in common,
// is older than what is kept by an interval and a random share of it. last is when this one has begun a round, which
// may have been held back.
func (r *gcRound) await(ctx context.Context, interval time.Duration, last ports.Instant, random *sm.Rand) error {
	c := r.admin.client
	share := time.Duration(random.Below(uint64(interval/4 + 1)))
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
		left := r.keep + interval + share - age
		if last != 0 {
			left = max(left, interval-c.driver.Now().Sub(last))
		}
		if left <= 0 {
			return nil
		}
		if err := c.driver.Await(ctx, left); err != nil {
			return broken(ctx, r.op, NotApplied, err)
		}
	}
}
