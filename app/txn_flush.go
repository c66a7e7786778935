package app

import (
	"cmp"
	"context"
	"sync"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/internal/drive"
	"github.com/tikvx/tikvx/ports"
)

// flusher sends the writes of a pipelined transaction to the stores, one buffer at a time. The transaction fills one
// buffer while the flush machine flushes the previous buffer. A transaction that is not pipelined has a nil flusher;
// the methods that such a transaction calls accept a nil receiver.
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
	// sealedCount counts the buffers handed to the flush machine. keys and bytes are their totals.
	sealedCount uint64
	keys, bytes int
	// cache has the results of reads of flushed keys since the last flush began. It is nil without [CacheTxnReads].
	cache *readCache

	mu sync.Mutex
	// machine is the flush machine. The writing goroutine starts it with the first buffer.
	machine drive.Kept
	// finishing is set once a commit or rollback has begun.
	finishing bool
	// inFlight is the buffer that is being flushed, or nil. flushStart is the instant at which its flush began.
	inFlight   *buffer.Buffer
	flushStart ports.Instant
	// flushCtx is the context from which the latest flush got its deadline.
	flushCtx context.Context
	// flushed counts the buffers whose keys are all locked on the stores. extent has their key range and the primary.
	flushed uint64
	extent  txn.Flushed
	// emptyValues is set if the flushed writes may include the put of an empty value.
	emptyValues bool
	// failure is the reason why the transaction cannot commit, and err is the error that calls return for it.
	failure sm.Failure
	err     *Error
	// regionErr explains the error of a call that times out before the flush does.
	regionErr flushRegionError
	// aborted is set once other transactions can no longer see this transaction as alive; see [txn.Load.Ended].
	aborted bool
	// waiters wake the calls that are blocked in await.
	waiters []*drive.Nap
}

// open attaches the flusher to a new transaction, which is rolled back when ctx is done.
func (p *flusher) open(ctx context.Context, t *Txn) {
	p.txn, p.ctx, p.flushCtx = t, ctx, ctx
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
// already bounds that size.
func (p *flusher) resetBuffer() {
	limits := *p.txn.limits()
	limits.Total = 0
	p.txn.buffer.Reset(&limits)
}

// hasStarted reports whether any buffer was handed to the flush machine.
func (p *flusher) hasStarted() bool { return p != nil && p.sealedCount > 0 }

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
func (p *flusher) idle() bool { return p.flushed == p.sealedCount || p.failure.Failed() || p.aborted }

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
		p.txn.snapshot.client.awaitInnerStep("flush")
		p.startFlush(p.ctx, p.txn.snapshot.client.deadline(p.ctx))
	}
}

// startFlush hands the write buffer to the flush machine, and gives the transaction an empty buffer. The previous flush
// must be complete.
func (p *flusher) startFlush(callCtx context.Context, deadline ports.Instant) {
	t, c := p.txn, p.txn.snapshot.client
	if p.sealedCount == 0 {
		var unfinished unfinishedWarning
		unfinished.init(t)
		var ctx context.Context = meteredContext{p.ctx, &p.meter}
		machine, err := poolsOf(c).flushers.HostFor(ctx, func(l *flushMachine) {
			l.flusher, l.unfinished = p, unfinished
			l.Init(txn.LoadParams{
				StartTS: t.startTS, Began: t.began, Attributes: t.snapshot.options.attributes, Workers: p.workers,
				FailOnLock: t.commitOpts.failOnLock, Within: t.commitOpts.within,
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
		c.openTxns.add(t)
		if finishing || p.ctx.Err() != nil { // cancel may have run before the machine existed
			machine.End()
		}
	}
	full := t.buffer.Take()
	t.recordWrites(&full, nil)
	p.resetBuffer()
	if t.snapshot.cache != nil {
		p.cache = &readCache{}
	}
	p.mu.Lock()
	p.sealedCount++
	p.keys, p.bytes = p.keys+full.Len(), p.bytes+full.Size()
	p.inFlight, p.flushStart, p.flushCtx = &full, c.driver.Now(), callCtx
	p.mu.Unlock()
	g := &txn.Generation{
		View: full.View(), Claims: t.checks.takeAssertions(), Deadline: deadline, Patient: p.extendsDeadline(callCtx),
	}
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

// commit flushes the remaining writes and commits the transaction.
func (p *flusher) commit(ctx context.Context, op string, o *txn.Outcome) (Commit, error) {
	t, c := p.txn, p.txn.snapshot.client
	deadline := c.deadline(ctx) // a pipelined transaction may outlast the deadline of Update
	var mode CommitMode
	var flushed *txn.Flushed
	err := c.enterDriver(op)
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
		mode, err = t.runCommit(ctx, op, deadline, o, &commitAttempt{flushed: flushed})
	}
	t.guard.finish(OutcomeOf(err))
	if err != nil {
		return Commit{}, err
	}
	return t.reportResult(o, mode), nil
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
	if err == nil && !p.txn.snapshot.client.openTxns.remove(p.txn) {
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

// rollback rolls the transaction back. It returns once other transactions no longer see this transaction as alive; the
// remaining locks are removed in the background. If ctx is done or the default timeout passes first, the whole rollback
// continues in the background.
func (p *flusher) rollback(ctx context.Context) {
	p.beginFinish()
	defer p.chargeCall(ctx)
	c := p.txn.snapshot.client
	if !c.openTxns.remove(p.txn) {
		return // nothing was flushed, or the commit has taken over
	}
	p.txn.recordOutcome(Aborted, 0)
	p.machine.Learn(&txn.Abandon{})
	p.await(ctx, min(c.deadline(ctx), c.driver.Now().Add(c.settings.timeout)), func() bool { return p.aborted })
}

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
		p.err = newError(op, ErrClosed, "", "")
	case p.failure.Failed():
		p.err = p.txn.attribute(p.nameTimeout(opError(p.ctx, op, Aborted, nil, &p.failure)), &p.failure)
		p.err.setInsertedValue(p.inFlight)
	case p.ctx.Err() != nil:
		p.err = newError(op, ErrCancelled, "", "")
		p.err.setContextError(p.ctx)
	default:
		return nil
	}
	p.err.StartTS = p.txn.startTS
	return p.withRegionError(p.err)
}

// waitError returns the error of a call whose wait for a flush was ended by its context, its deadline or the client's
// Close.
func (p *flusher) waitError(ctx context.Context, op string) *Error {
	f := sm.Failure{Code: sm.FailDeadline}
	if ctx.Err() != nil {
		f.Code = sm.FailCancelled
	}
	if p.txn.snapshot.client.closed.Load() {
		return newError(op, ErrClosed, "", "")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.withRegionError(p.txn.snapshot.client.callError(ctx, op, NotApplied, nil, &f))
}

// flushRegionError is the last region error of a flush, not counting errors that only redirect the request.
type flushRegionError struct {
	kind ports.FaultKind
	// flushed is the number of completed flushes when the error arrived. The error belongs to the next flush.
	flushed uint64
}

// recordRegionError stores the region error of a Flush response, if ev carries one.
func (p *flusher) recordRegionError(ev *ports.Event) {
	reply, ok := ev.Reply.(*ports.FlushReply)
	if !ok || reply == nil || reply.Region() == nil {
		return
	}
	kind := reply.Region().Kind
	if kind == ports.FaultNotLeader || kind == ports.FaultEpochNotMatch || kind == ports.FaultRegionNotFound {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.regionErr = flushRegionError{kind: kind, flushed: p.flushed}
}

// withRegionError adds the in-flight flush's last region error to e, if e is the error of a call that timed out before
// the flush did. The caller holds mu.
func (p *flusher) withRegionError(e *Error) *Error {
	f := p.regionErr
	if f.kind != ports.FaultNone && f.flushed == p.flushed && e.Code == ErrUnavailable && e.Attempts == 0 {
		e.Fault = f.kind
		e.Text += "; stores reject a flush: " + f.kind.Text()
	}
	return e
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

// flushMachine wraps [txn.Load] and publishes its progress to the flusher.
type flushMachine struct {
	txn.Load
	flusher    *flusher
	unfinished unfinishedWarning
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
	l.warnIfUnfinished(ev.Now)
	l.publish()
	if l.Failure().Failed() {
		l.flusher.releaseResources(l.Done())
	}
	returned = true
}

// warnIfUnfinished warns of a transaction that has stopped flushing. A load that makes progress may take hours.
func (l *flushMachine) warnIfUnfinished(now ports.Instant) {
	p := l.flusher
	p.mu.Lock()
	working := p.inFlight != nil || p.finishing || l.Failure().Failed()
	p.mu.Unlock()
	if working {
		l.unfinished.postpone(now)
	}
	l.unfinished.logIfDue(now)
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
		p.extent, p.emptyValues = m.Extent(), m.EmptyValues()
	}
	p.flushed, p.aborted, p.extent.Alive = m.Flushed(), m.Ended(), m.Alive()
	if f.Failed() {
		p.failure = *f
	}
	done := p.inFlight
	if p.flushed < p.sealedCount {
		done = nil
	}
	if done != nil {
		p.inFlight = nil
	}
	flushStart := p.flushStart
	p.unlockAndWake()
	if c := p.txn.snapshot.client; done != nil && c.hooksFor(p.ctx) != nil {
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

// releaseResources releases the GC barrier and the context callback of a transaction that can no longer commit, because
// the application may never finish it. If machineDone is set, the rollback is over, and the transaction is also
// unregistered from the client.
func (p *flusher) releaseResources(machineDone bool) {
	t := p.txn
	t.gcHold.releaseAsync()
	p.stopWatch()
	if machineDone && t.snapshot.client.openTxns.remove(t) {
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
