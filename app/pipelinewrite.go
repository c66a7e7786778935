package app

import (
	"cmp"
	"context"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// waitForSpace blocks until the write buffer has space. It also checks that the keyspace is enabled, because the write
// will be flushed to the stores.
func (p *flusher) waitForSpace(op string) error {
	if err := cmp.Or(p.checkCommittable(op), p.txn.snapshot.client.checkKeyspaceState(op)); err != nil || !p.full() {
		return err
	}
	if !p.await(p.ctx, p.flushDeadline(p.ctx), p.idle) {
		if err := p.checkCommittable(op); err != nil {
			return err
		}
		return p.failWrite(op)
	}
	if err := p.checkCommittable(op); err != nil {
		return err
	}
	p.maybeFlush()
	return nil
}

// extendsDeadline reports whether a call's flushes may continue for as long as they make progress or wait for the
// resource group's tokens. The default timeout is meant for failing stores, and must not roll back a transaction that
// is only slow.
func (p *flusher) extendsDeadline(ctx context.Context) bool {
	_, hasDeadline := ctx.Deadline()
	// The transaction's deadline applies to earlier flushes, and can be much later than the default timeout.
	_, txnHasDeadline := p.ctx.Deadline()
	return !hasDeadline && (!txnHasDeadline || p.txn.snapshot.options.attributes.ResourceGroup != "")
}

// flushDeadline returns the deadline of a call's wait for flushes. If extendsDeadline is true, the call has no deadline
// and relies on the deadlines of the flushes.
func (p *flusher) flushDeadline(ctx context.Context) ports.Instant {
	if p.extendsDeadline(ctx) {
		return ports.Never
	}
	return p.txn.snapshot.client.deadline(ctx)
}

// failWrite returns the error of a write whose wait for buffer space timed out. The write is missing from the
// transaction, so failWrite also prevents the commit.
func (p *flusher) failWrite(op string) error {
	err := p.waitError(p.ctx, op)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = err
	}
	return p.err
}

// full reports whether the write buffer has reached the flush threshold, which is half of [BufferSize].
func (p *flusher) full() bool { return p.txn.buffer.Size() > 0 && p.txn.buffer.Size() >= p.size/2 }

// maybeFlush starts a flush if the write buffer is full and no flush is in flight.
func (p *flusher) maybeFlush() {
	if !p.full() {
		return
	}
	p.mu.Lock()
	idle := p.idle()
	p.mu.Unlock()
	if idle {
		p.startFlush(p.ctx, p.txn.snapshot.client.deadline(p.ctx))
	}
}

// startFlush hands the write buffer to the flush machine, and gives the transaction an empty buffer. The previous flush
// must be complete.
func (p *flusher) startFlush(callCtx context.Context, deadline ports.Instant) {
	t, c := p.txn, p.txn.snapshot.client
	if p.sealed == 0 {
		var ctx context.Context = meteredContext{p.ctx, &p.meter}
		machine, err := poolsOf(c).flushers.HostFor(ctx, func(l *flushMachine) {
			l.flusher = p
			l.Init(txn.LoadParams{
				StartTS: t.startTS, Began: t.began, Attributes: t.snapshot.options.attributes, Workers: p.workers,
				FailOnLock: t.commitOpts.failOnLock,
			})
		})
		if err != nil {
			p.mu.Lock()
			p.aborted, p.failure = true, sm.Failure{Code: sm.FailCancelled} // the client is closed
			p.mu.Unlock()
			return
		}
		p.mu.Lock()
		p.machine = machine
		finishing := p.finishing
		p.mu.Unlock()
		c.recordFirstLock(t)
		c.holders.add(t)
		if finishing || p.ctx.Err() != nil { // cancel may have run before the machine existed
			machine.End()
		}
	}
	full := t.buffer.Take()
	t.recordWrites(&full, nil)
	p.resetBuffer()
	p.mu.Lock()
	p.sealed++
	p.keys, p.bytes = p.keys+full.Len(), p.bytes+full.Size()
	p.inFlight, p.flushStart = &full, c.driver.Now()
	p.mu.Unlock()
	g := &txn.Generation{View: full.View(), Deadline: deadline, Patient: p.extendsDeadline(callCtx)}
	if g.Patient {
		g.Timeout = c.settings.timeout
	}
	p.machine.Learn(g)
}

// flush blocks until all writes so far are on the stores.
func (p *flusher) flush(ctx context.Context, op string) error {
	deadline := p.flushDeadline(ctx)
	for {
		if err := p.awaitFlush(ctx, op, deadline); err != nil || p.txn.buffer.Len() == 0 {
			return err
		}
		p.startFlush(p.ctx, p.txn.snapshot.client.deadline(p.ctx))
	}
}

// awaitFlush blocks until no flush is in flight. It does not start a flush.
func (p *flusher) awaitFlush(ctx context.Context, op string, deadline ports.Instant) error {
	idle := p.await(ctx, deadline, p.idle)
	if err := p.checkCommittable(op); err != nil || idle {
		return err
	}
	return p.waitError(ctx, op)
}
