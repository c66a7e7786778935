package app

import (
	"cmp"
	"context"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// makeRoom returns when something can be written. Writes go on to the stores, and so need an enabled keyspace.
func (p *pipeline) makeRoom(op string) error {
	if err := cmp.Or(p.doomed(op), p.txn.snapshot.client.checkKeyspaceState(op)); err != nil || !p.full() {
		return err
	}
	if !p.await(p.ctx, p.flushDeadline(p.ctx), p.idle) {
		if err := p.doomed(op); err != nil {
			return err
		}
		return p.refuse(op)
	}
	if err := p.doomed(op); err != nil {
		return err
	}
	p.spill()
	return nil
}

// patient reports whether the flushes of a call go on for as long as they make progress or wait for tokens of the
// resource group. The default timeout is for stores that fail, and would roll back a load that is only slow.
func (p *pipeline) patient(ctx context.Context) bool {
	_, limited := ctx.Deadline()
	_, ownDeadline := p.ctx.Deadline() // that of earlier flushes, which can be much later than the default timeout
	return !limited && (!ownDeadline || p.txn.snapshot.options.attributes.ResourceGroup != "")
}

// flushDeadline returns until when a call waits for flushes. A patient one relies on their own deadlines.
func (p *pipeline) flushDeadline(ctx context.Context) ports.Instant {
	if p.patient(ctx) {
		return ports.Never
	}
	return p.txn.snapshot.client.deadline(ctx)
}

// refuse returns the error of a write that found no room in time. The transaction lacks it, and so cannot be committed.
func (p *pipeline) refuse(op string) error {
	err := p.late(p.ctx, op)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = err
	}
	return p.err
}

// full reports whether what was written is enough to be flushed.
func (p *pipeline) full() bool { return p.txn.buffer.Size() > 0 && p.txn.buffer.Size() >= p.size/2 }

// spill gives the buffer to the machine if it is full and the machine has nothing to do.
func (p *pipeline) spill() {
	if !p.full() {
		return
	}
	p.mu.Lock()
	idle := p.idle()
	p.mu.Unlock()
	if idle {
		p.seal(p.ctx, p.txn.snapshot.client.deadline(p.ctx))
	}
}

// seal gives what is written to the machine, which must have flushed the buffer before, and begins an empty one.
func (p *pipeline) seal(call context.Context, deadline ports.Instant) {
	t, c := p.txn, p.txn.snapshot.client
	if p.sealed == 0 {
		var ctx context.Context = metered{p.ctx, &p.spent}
		load, err := poolsOf(c).loads.HostFor(ctx, func(l *loader) {
			l.pipe = p
			l.Init(txn.LoadParams{
				StartTS: t.start, Began: t.began, Attributes: t.snapshot.options.attributes, Workers: p.workers,
				FailOnLock: t.commits.failOnLock,
			})
		})
		if err != nil {
			p.mu.Lock()
			p.ended, p.failure = true, sm.Failure{Code: sm.FailCancelled} // the client is closed
			p.mu.Unlock()
			return
		}
		p.mu.Lock()
		p.load = load
		ending := p.ending
		p.mu.Unlock()
		c.watch(t)
		c.holders.add(t)
		if ending || p.ctx.Err() != nil { // perhaps before there was a machine that could be told
			load.End()
		}
	}
	full := t.buffer.Take()
	t.recordWrites(&full, nil)
	p.reset()
	p.mu.Lock()
	p.sealed++
	p.keys, p.bytes = p.keys+full.Len(), p.bytes+full.Size()
	p.flying, p.since = &full, c.driver.Now()
	p.mu.Unlock()
	g := &txn.Generation{View: full.View(), Deadline: deadline, Patient: p.patient(call)}
	if g.Patient {
		g.Timeout = c.settings.timeout
	}
	p.load.Learn(g)
}

// flush returns when everything that was written is on the stores.
func (p *pipeline) flush(ctx context.Context, op string) error {
	deadline := p.flushDeadline(ctx)
	for {
		if err := p.awaitFlush(ctx, op, deadline); err != nil || p.txn.buffer.Len() == 0 {
			return err
		}
		p.seal(p.ctx, p.txn.snapshot.client.deadline(p.ctx))
	}
}

// awaitFlush returns when no flush is in flight. It starts none.
func (p *pipeline) awaitFlush(ctx context.Context, op string, deadline ports.Instant) error {
	idle := p.await(ctx, deadline, p.idle)
	if err := p.doomed(op); err != nil || idle {
		return err
	}
	return p.late(ctx, op)
}
