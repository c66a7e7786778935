package app

import (
	"context"

	"github.com/tikvx/tikvx/core/txn"
)

// commit flushes what is left and commits.
func (p *pipeline) commit(ctx context.Context, op string, o *txn.Outcome) (Commit, error) {
	t, c := p.txn, p.txn.snapshot.client
	deadline := c.deadline(ctx) // a load may last longer than its caller's first deadline
	var mode CommitMode
	var flushed *txn.Flushed
	err := c.hold(op)
	if err == nil {
		defer c.driver.Leave()
		flushed, err = p.finish(ctx, op, o)
	}
	if p.patient(ctx) {
		deadline = c.deadline(ctx)
	}
	switch {
	case err != nil:
	case flushed.Primary == nil: // only checks, and all of them hold
		o.Kind = txn.Committed
	default:
		mode, err = t.decide(ctx, op, deadline, o, &commitRun{locks: t.checks.locks(), flushed: flushed})
	}
	t.gate.end(OutcomeOf(err))
	if err != nil {
		return Commit{}, err
	}
	return t.report(Commit{TS: o.CommitTS, Mode: mode}), nil
}

// finish flushes what is left, and takes the transaction over from the machine. On an error the transaction is rolled
// back.
func (p *pipeline) finish(ctx context.Context, op string, o *txn.Outcome) (*txn.Flushed, error) {
	p.load.Learn(&txn.Closing{})
	until := p.flushDeadline(ctx)
	flushed := p.await(ctx, until, p.idle)
	if flushed && p.doomed(op) == nil && p.txn.buffer.Len() > 0 {
		p.seal(ctx, min(until, p.txn.snapshot.client.deadline(ctx)))
		flushed = p.await(ctx, until, p.idle)
	}
	err := p.doomed(op)
	if err == nil && !flushed {
		err = p.late(ctx, op)
	}
	if err == nil && !p.txn.snapshot.client.holders.take(p.txn) {
		err = p.doomed(op) // the machine has just ended by itself
	}
	if err == nil {
		p.mu.Lock()
		extent := p.extent
		p.mu.Unlock()
		p.load.Learn(&txn.Handover{})
		return &extent, nil
	}
	p.mu.Lock()
	*o = txn.Outcome{Kind: txn.Aborted, Failure: p.failure}
	p.mu.Unlock()
	p.abandon(ctx)
	return nil, err
}

// abandon rolls the transaction back. It returns when others do not meet it as alive any more, and the locks are
// removed in the background. When ctx or the time of a call ends, all of that goes on there.
func (p *pipeline) abandon(ctx context.Context) {
	p.end()
	defer p.charge(ctx)
	c := p.txn.snapshot.client
	if !c.holders.take(p.txn) {
		return // nothing was sent, or the commit decides
	}
	p.txn.recordOutcome(Aborted, 0)
	p.load.Learn(&txn.Abandon{})
	p.await(ctx, min(c.deadline(ctx), c.driver.Now().Add(c.settings.timeout)), func() bool { return p.ended })
}
