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

// flusher sends the writes of a pipelined transaction to the stores, one buffer at a time. The transaction fills one
// buffer while the flush machine flushes the previous buffer. Other transactions have a nil flusher; the methods that
// they call accept a nil receiver.
//
// Calls that write use the flusher one at a time. Reads run concurrently with each other, and the flush machine runs on
// an event loop of the client; mu guards the state that they share.
type flusher struct {
	txn *Txn
	// enabled, workers and size are set by [Pipelined], [MaxFlushes] and [BufferSize].
	enabled bool
	workers int
	size    int
	// ctx is the context that was passed to Begin or Update.
	ctx context.Context
	// stopWatch unregisters the callback that runs when ctx is done.
	stopWatch func() bool
	// meter accumulates the cost of the flush machine's requests.
	meter drive.Meter
	// sealed counts the buffers handed to the flush machine. keys and bytes are their totals.
	sealed      uint64
	keys, bytes int

	mu sync.Mutex
	// machine is the flush machine. The writing goroutine starts it with the first buffer.
	machine drive.Kept
	// finishing is set once a commit or rollback has begun.
	finishing bool
	// inFlight is the buffer that is being flushed, or nil. flushStart is the instant at which its flush began.
	inFlight   *buffer.Buffer
	flushStart ports.Instant
	// flushed counts the buffers whose keys are all locked on the stores. extent has their key range and the primary.
	flushed uint64
	extent  txn.Flushed
	// failure is the reason why the transaction cannot commit, and err is the error that calls return for it.
	failure sm.Failure
	err     *Error
	// regionErr explains the error of a call that times out before the flush does.
	regionErr flushRegionError
	// aborted is set once other transactions can no longer see this one as alive; see [txn.Load.Ended].
	aborted bool
	// waiters wake the calls that are blocked in await.
	waiters []*drive.Nap
}

// flushMachine wraps [txn.Load] and publishes its progress to the flusher.
type flushMachine struct {
	txn.Load
	flusher *flusher
}

// Step implements [sm.Machine].
func (l *flushMachine) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	returned := false
	defer func() {
		if !returned {
			l.flusher.failOnPanic()
			l.flusher.releaseResources(true)
		}
	}()
	l.flusher.recordRegionError(ev)
	l.Load.Step(env, ev, out)
	l.publish()
	if l.Failure().Failed() {
		l.flusher.releaseResources(l.Done())
	}
	returned = true
}

// open attaches the flusher to a new transaction, which is rolled back when ctx is done.
func (p *flusher) open(ctx context.Context, t *Txn) {
	p.txn, p.ctx = t, ctx
	p.resetBuffer()
	if !t.holdsGC {
		t.gcHold.acquireWhenOld(t.began)
	}
	p.stopWatch = t.snapshot.client.driver.AfterFunc(ctx, p.cancel)
}

// cancel rolls the transaction back because its context is done. If a commit or rollback has begun, that call handles
// the cancellation instead.
func (p *flusher) cancel() {
	p.mu.Lock()
	machine, finishing := p.machine, p.finishing
	p.mu.Unlock()
	if !finishing {
		machine.End()
		p.txn.gcHold.releaseAsync()
	}
}

// beginFinish marks the start of a commit or rollback, and stops watching the transaction's context.
func (p *flusher) beginFinish() {
	if p == nil {
		return
	}
	p.mu.Lock()
	p.finishing = true
	p.mu.Unlock()
	p.stopWatch()
}

// resetBuffer empties the transaction's write buffer. The buffer has no limit on its total size, since [BufferSize]
// bounds it.
func (p *flusher) resetBuffer() {
	s := &p.txn.snapshot.client.settings
	p.txn.buffer.Reset(&buffer.Limits{Key: s.maxTxnKeyLen, Entry: s.limits.Entry})
}

// hasStarted reports whether any buffer was handed to the flush machine.
func (p *flusher) hasStarted() bool { return p != nil && p.sealed > 0 }

// measure applies stat to the in-flight buffer. It returns 0 if no flush is in flight.
func (p *flusher) measure(stat func(*buffer.Buffer) int) int {
	if p == nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.inFlight == nil {
		return 0
	}
	return stat(p.inFlight)
}

// publish copies the machine's progress to the flusher, and wakes the waiting calls if anything has changed.
func (l *flushMachine) publish() {
	p, m := l.flusher, &l.Load
	p.mu.Lock()
	f := m.Failure()
	if m.Flushed() == p.flushed && m.Ended() == p.aborted && (!f.Failed() || p.failure.Failed()) &&
		m.Alive() == p.extent.Alive {
		p.mu.Unlock()
		return
	}
	if m.Flushed() != p.flushed {
		p.extent = m.Extent()
	}
	p.flushed, p.aborted, p.extent.Alive = m.Flushed(), m.Ended(), m.Alive()
	if f.Failed() {
		p.failure = *f
	}
	done := p.inFlight
	if p.flushed < p.sealed {
		done = nil
	}
	if done != nil {
		p.inFlight = nil
	}
	flushStart := p.flushStart
	p.unlockAndWake()
	if c := p.txn.snapshot.client; done != nil && c.hooks != nil {
		c.notifyWork(p.ctx, ports.Background{Job: "flush writes", Items: done.Len(), Elapsed: c.driver.Now().Sub(flushStart)})
	}
}

// failOnPanic fails the transaction after a panic in the flush machine.
func (p *flusher) failOnPanic() {
	p.mu.Lock()
	p.aborted, p.failure = true, sm.Failure{Text: "the pipelined flush has panicked"}
	p.failure.Code = sm.FailProtocol
	p.unlockAndWake()
}

// releaseResources releases the GC hold and the context callback of a transaction that can no longer commit, because
// the application may never finish it. If machineDone is set, the rollback is over, and the transaction is also
// unregistered from the client.
func (p *flusher) releaseResources(machineDone bool) {
	t := p.txn
	t.gcHold.releaseAsync()
	p.stopWatch()
	if machineDone && t.snapshot.client.holders.remove(t) {
		t.recordOutcome(Aborted, 0)
	}
}

// unlockAndWake unlocks mu and wakes the waiting calls.
func (p *flusher) unlockAndWake() {
	waiters := p.waiters
	p.waiters = nil
	p.mu.Unlock()
	for _, n := range waiters {
		n.Wake()
	}
}

// await blocks until cond is true; cond is called with mu held. It returns false if the deadline passes, ctx is done or
// the client is closed first.
func (p *flusher) await(ctx context.Context, deadline ports.Instant, cond func() bool) bool {
	c := p.txn.snapshot.client
	defer c.recordWait(ctx, "flush", c.driver.Now())
	for {
		p.mu.Lock()
		if cond() {
			p.mu.Unlock()
			return true
		}
		waiter := &drive.Nap{}
		p.waiters = append(p.waiters, waiter)
		p.mu.Unlock()
		if !c.driver.Nap(ctx, waiter, deadline) {
			p.mu.Lock()
			defer p.mu.Unlock()
			return cond()
		}
	}
}

// idle reports whether no flush is in flight, or the transaction has failed or was aborted.
func (p *flusher) idle() bool { return p.flushed == p.sealed || p.failure.Failed() || p.aborted }

// checkCommittable returns an error if the transaction can no longer commit, because a flush failed or its context is
// done.
func (p *flusher) checkCommittable(op string) error {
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
	p.err.StartTS = p.txn.startTS
	return p.withRegionError(p.err)
}

// retryCauseOr returns the flusher's failure as a cause for Update to retry, if the failure is retryable. Otherwise it
// returns fallback.
func (p *flusher) retryCauseOr(fallback *retryCause) *retryCause {
	if p == nil {
		return fallback
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil || !txn.Retryable(&p.failure) {
		return fallback
	}
	return &retryCause{err: p.err, outcome: txn.Outcome{Kind: txn.Aborted, Failure: p.failure}}
}

// waitError returns the error of a call whose wait for a flush was ended by its context, its deadline or the client's
// Close.
func (p *flusher) waitError(ctx context.Context, op string) *Error {
	f := sm.Failure{Code: sm.FailDeadline}
	if ctx.Err() != nil {
		f.Code = sm.FailCancelled
	}
	if p.txn.snapshot.client.closed.Load() {
		return refused(op, ErrClosed, "", "")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.withRegionError(failed(ctx, op, NotApplied, nil, &f))
}

// meteredContext is a context that directs the cost of requests to its own meter.
type meteredContext struct {
	context.Context
	meter *drive.Meter
}

// Value implements [context.Context].
func (m meteredContext) Value(key any) any {
	if _, ok := key.(drive.MeterKey); ok {
		return m.meter
	}
	return m.Context.Value(key)
}

// chargeCall moves the flush machine's accumulated cost to the call that ctx belongs to.
func (p *flusher) chargeCall(ctx context.Context) {
	if p == nil {
		return
	}
	if k := callOf(ctx); k != nil {
		k.meter.Add(p.meter.Take())
	}
}

// txnID flushes the buffer, so that the primary is locked on its store, and returns the transaction's ID.
func (p *flusher) txnID(op string) (TxnID, error) {
	if err := p.flush(p.ctx, op); err != nil {
		return TxnID{}, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.extent.Primary == nil {
		return TxnID{}, misuse(op, "transaction", "nothing is written yet")
	}
	return p.txn.snapshot.client.newTxnID(p.txn.startTS, p.extent.Primary), nil
}

// writeTotals returns the number of keys that the transaction has written, and the bytes of those keys and their
// values. In a pipelined transaction a key counts once for each flush that contains it.
func (t *Txn) writeTotals() (keys, bytes int) {
	keys, bytes = t.buffer.Len(), t.buffer.Size()
	if t.flusher != nil {
		keys, bytes = keys+t.flusher.keys, bytes+t.flusher.bytes
	}
	return keys, bytes
}
