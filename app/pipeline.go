package app

import (
	"context"
	"sync"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// pipeline carries the writes of a pipelined transaction to the stores, one buffer after the other. The transaction
// fills one while the machine that it keeps flushes the one before. Its methods may be called on nil, which belongs to
// all other transactions.
//
// Calls that write use it one at a time. Reads may run beside each other, and the machine on a loop of the client: mu
// guards what they share.
type pipeline struct {
	txn *Txn
	// on, workers and size are options.
	on      bool
	workers int
	size    int
	// ctx is that of Begin or Update.
	ctx context.Context
	// unwatch ends the wait for the end of ctx.
	unwatch func() bool
	// spent is what the machine costs.
	spent drive.Meter
	// sealed is the number of buffers that were given to it, keys and bytes what they had.
	sealed      uint64
	keys, bytes int

	mu sync.Mutex
	// load is the machine, begun with the first buffer. The goroutine that writes is the one that sets it.
	load drive.Kept
	// ending: a call has begun to end the transaction.
	ending bool
	// flying is the buffer that is being flushed since an instant, nil if none is.
	flying *buffer.Buffer
	since  ports.Instant
	// flushed is the number of buffers that are on the stores, extent where their keys are.
	flushed uint64
	extent  txn.Flushed
	// failure is why the transaction cannot be committed, err the error that the calls return for it.
	failure sm.Failure
	err     *Error
	// fault explains calls that give up before the flush does.
	fault flushFault
	// ended: the transaction has ended for others.
	ended bool
	// naps are those of the calls that wait.
	naps []*drive.Nap
}

// loader is the machine of a pipeline.
type loader struct {
	txn.Load
	pipe *pipeline
}

// Step implements [sm.Machine].
func (l *loader) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	returned := false
	defer func() {
		if !returned {
			l.pipe.broke()
			l.pipe.lose(true)
		}
	}()
	l.pipe.noteFault(ev)
	l.Load.Step(env, ev, out)
	l.take()
	if l.Failure().Failed() {
		l.pipe.lose(l.Done())
	}
	returned = true
}

// open begins a pipeline.
func (p *pipeline) open(ctx context.Context, t *Txn) {
	p.txn, p.ctx = t, ctx
	p.reset()
	if !t.holds {
		t.hold.beginWhenOld(t.began)
	}
	p.unwatch = t.snapshot.client.driver.AfterFunc(ctx, p.cancel)
}

// cancel rolls the transaction back, whose context has ended. A commit that has begun looks for that itself.
func (p *pipeline) cancel() {
	p.mu.Lock()
	load, ending := p.load, p.ending
	p.mu.Unlock()
	if !ending {
		load.End()
		p.txn.hold.leave()
	}
}

// end begins the end of the transaction, by a call.
func (p *pipeline) end() {
	if p == nil {
		return
	}
	p.mu.Lock()
	p.ending = true
	p.mu.Unlock()
	p.unwatch()
}

// reset empties the buffer of the transaction. Its limit is the size of the pipeline.
func (p *pipeline) reset() {
	s := &p.txn.snapshot.client.settings
	p.txn.buffer.Reset(&buffer.Limits{Key: s.writtenKey, Entry: s.limits.Entry})
}

// begun reports whether something was given to the machine.
func (p *pipeline) begun() bool { return p != nil && p.sealed > 0 }

// measure returns what a function says of the buffer that is being flushed.
func (p *pipeline) measure(by func(*buffer.Buffer) int) int {
	if p == nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.flying == nil {
		return 0
	}
	return by(p.flying)
}

// take tells the pipeline how far the machine has come, and wakes the calls that wait for it.
func (l *loader) take() {
	p, m := l.pipe, &l.Load
	p.mu.Lock()
	f := m.Failure()
	if m.Flushed() == p.flushed && m.Ended() == p.ended && (!f.Failed() || p.failure.Failed()) &&
		m.Alive() == p.extent.Alive {
		p.mu.Unlock()
		return
	}
	if m.Flushed() != p.flushed {
		p.extent = m.Extent()
	}
	p.flushed, p.ended, p.extent.Alive = m.Flushed(), m.Ended(), m.Alive()
	if f.Failed() {
		p.failure = *f
	}
	done := p.flying
	if p.flushed < p.sealed {
		done = nil
	}
	if done != nil {
		p.flying = nil
	}
	since := p.since
	p.wake()
	if c := p.txn.snapshot.client; done != nil && c.hooks != nil {
		c.worked(p.ctx, ports.Background{Job: "flush writes", Items: done.Len(), Elapsed: c.driver.Now().Sub(since)})
	}
}

// broke notes that the machine has panicked.
func (p *pipeline) broke() {
	p.mu.Lock()
	p.ended, p.failure = true, sm.Failure{Text: "the pipeline is broken"}
	p.failure.Code = sm.FailProtocol
	p.wake()
}

// lose releases what is held for a transaction that cannot be committed any more, because its program may never end it.
// over: the machine has ended, and no lock is left to be removed.
func (p *pipeline) lose(over bool) {
	t := p.txn
	t.hold.leave()
	p.unwatch()
	if over && t.snapshot.client.holders.take(t) {
		t.recordOutcome(Aborted, 0)
	}
}

// wake wakes the calls that wait, and unlocks mu.
func (p *pipeline) wake() {
	naps := p.naps
	p.naps = nil
	p.mu.Unlock()
	for _, n := range naps {
		n.Wake()
	}
}

// await waits until a condition holds that depends on the machine. It returns false if that did not come about before
// the deadline, the end of ctx or that of the client.
func (p *pipeline) await(ctx context.Context, deadline ports.Instant, holds func() bool) bool {
	c := p.txn.snapshot.client
	defer c.rested(ctx, "flush", c.driver.Now())
	for {
		p.mu.Lock()
		if holds() {
			p.mu.Unlock()
			return true
		}
		nap := &drive.Nap{}
		p.naps = append(p.naps, nap)
		p.mu.Unlock()
		if !c.driver.Nap(ctx, nap, deadline) {
			p.mu.Lock()
			defer p.mu.Unlock()
			return holds()
		}
	}
}

// idle reports whether no buffer is being flushed, or none will be any more.
func (p *pipeline) idle() bool { return p.flushed == p.sealed || p.failure.Failed() || p.ended }

// doomed returns the error of a transaction that cannot be committed any more, nil as long as it can.
func (p *pipeline) doomed(op string) error {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.err != nil:
		return p.err
	case p.failure.Failed() && p.txn.snapshot.client.closed.Load():
		p.err = refused(op, ErrClosed, "", "")
	case p.failure.Failed():
		p.err = failed(p.ctx, op, Aborted, nil, &p.failure)
	case p.ctx.Err() != nil:
		p.err = refused(op, ErrCancelled, "", "")
		p.err.setContextError(p.ctx)
	default:
		return nil
	}
	p.err.StartTS = p.txn.start
	return p.withFault(p.err)
}

// rerun returns whether the transaction is to be run again, if its function returns an error of the pipeline.
func (p *pipeline) rerun(other *rerun) *rerun {
	if p == nil {
		return other
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil || !txn.Retryable(&p.failure) {
		return other
	}
	return &rerun{err: p.err, outcome: txn.Outcome{Kind: txn.Aborted, Failure: p.failure}}
}

// late is the error of a call whose context or time ended while it waited for the stores.
func (p *pipeline) late(ctx context.Context, op string) *Error {
	f := sm.Failure{Code: sm.FailDeadline}
	if ctx.Err() != nil {
		f.Code = sm.FailCancelled
	}
	if p.txn.snapshot.client.closed.Load() {
		return refused(op, ErrClosed, "", "")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.withFault(failed(ctx, op, NotApplied, nil, &f))
}

// metered is a context with a meter of its own.
type metered struct {
	context.Context
	meter *drive.Meter
}

// Value implements [context.Context].
func (m metered) Value(key any) any {
	if _, ok := key.(drive.MeterKey); ok {
		return m.meter
	}
	return m.Context.Value(key)
}

// charge adds what the machine has cost to a call of the transaction.
func (p *pipeline) charge(ctx context.Context) {
	if p == nil {
		return
	}
	if k := callOf(ctx); k != nil {
		k.spent.Add(p.spent.Take())
	}
}

// id returns the name of the transaction. Its primary is on the stores by then.
func (p *pipeline) id(op string) (TxnID, error) {
	if err := p.flush(p.ctx, op); err != nil {
		return TxnID{}, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.extent.Primary == nil {
		return TxnID{}, misuse(op, "transaction", "nothing is written yet")
	}
	return p.txn.snapshot.client.idOf(p.txn.start, p.extent.Primary), nil
}

// written returns how many keys the transaction has written, and their bytes with the values. A key of a pipelined
// transaction counts each time that it was flushed.
func (t *Txn) written() (keys, bytes int) {
	keys, bytes = t.buffer.Len(), t.buffer.Size()
	if t.pipe != nil {
		keys, bytes = keys+t.pipe.keys, bytes+t.pipe.bytes
	}
	return keys, bytes
}
