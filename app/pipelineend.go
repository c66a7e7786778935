package app

import (
	"context"

	"github.com/tikvx/tikvx/core/txn"
)

// commit flushes the remaining writes and commits the transaction.
func (p *flusher) commit(ctx context.Context, op string, o *txn.Outcome) (Commit, error) {
	t, c := p.txn, p.txn.snapshot.client
	deadline := c.deadline(ctx) // a pipelined transaction may outlast the deadline of Update
	var mode CommitMode
	var flushed *txn.Flushed
	err := c.enterLockCall(op)
	if err == nil {
		defer c.driver.Leave()
		flushed, err = p.finalFlush(ctx, op, o)
	}
	if p.extendsDeadline(ctx) {
		deadline = c.deadline(ctx)
	}
	switch {
	case err != nil:
	case flushed.Primary == nil: // the writes were only existence checks, and all passed
		o.Kind = txn.Committed
	default:
		mode, err = t.runCommit(ctx, op, deadline, o, &commitAttempt{locks: t.checks.locks(), flushed: flushed})
	}
	t.guard.finish(OutcomeOf(err))
	if err != nil {
		return Commit{}, err
	}
	return t.reportResult(Commit{TS: o.CommitTS, Mode: mode}), nil
}

// finalFlush flushes the remaining writes, and takes the transaction over from the flush machine for the commit. On an
// error it rolls the transaction back.
func (p *flusher) finalFlush(ctx context.Context, op string, o *txn.Outcome) (*txn.Flushed, error) {
	p.machine.Learn(&txn.Closing{})
	deadline := p.flushDeadline(ctx)
	flushed := p.await(ctx, deadline, p.idle)
	if flushed && p.checkCommittable(op) == nil && p.txn.buffer.Len() > 0 {
		p.startFlush(ctx, min(deadline, p.txn.snapshot.client.deadline(ctx)))
		flushed = p.await(ctx, deadline, p.idle)
	}
	err := p.checkCommittable(op)
	if err == nil && !flushed {
		err = p.waitError(ctx, op)
	}
	if err == nil && !p.txn.snapshot.client.holders.remove(p.txn) {
		err = p.checkCommittable(op) // the machine has just rolled the transaction back
	}
	if err == nil {
		p.mu.Lock()
		extent := p.extent
		p.mu.Unlock()
		p.machine.Learn(&txn.Handover{})
		return &extent, nil
	}
	p.mu.Lock()
	*o = txn.Outcome{Kind: txn.Aborted, Failure: p.failure}
	p.mu.Unlock()
	p.rollback(ctx)
	return nil, err
}

// rollback rolls the transaction back. It returns once other transactions no longer see it as alive; the remaining
// locks are removed in the background. If ctx is done or the default timeout passes first, the whole rollback continues
// in the background.
func (p *flusher) rollback(ctx context.Context) {
	p.beginFinish()
	defer p.chargeCall(ctx)
	c := p.txn.snapshot.client
	if !c.holders.remove(p.txn) {
		return // nothing was flushed, or the commit has taken over
	}
	p.txn.recordOutcome(Aborted, 0)
	p.machine.Learn(&txn.Abandon{})
	p.await(ctx, min(c.deadline(ctx), c.driver.Now().Add(c.settings.timeout)), func() bool { return p.aborted })
}
