package app

import (
	"context"
	"sync/atomic"
)

// useGuard detects concurrent use of a transaction. Reads may run concurrently with each other; a write or a commit
// needs exclusive access. The guard never blocks: it rejects a conflicting call, which is a bug in the application.
//
//	open, n reads ──write, when n = 0──▶ busy ──▶ open, 0 reads
//	      │                               └──commit──▶ finished
//	      └──────────────rollback────────────────────▶ finished     running reads continue
//
// The state is one word: the number of running reads in the low 32 bits, then three flags, then the outcome.
type useGuard struct {
	state atomic.Uint64
	// deferred lists the functions of whenIdle that have not run yet.
	deferred atomic.Pointer[deferredCall]
}

type deferredCall struct {
	run  func()
	next *deferredCall
}

const (
	busyFlag     uint64 = 1 << 32
	finishedFlag uint64 = 1 << 33
	// deferredFlag is set while a function of whenIdle waits for the running calls.
	deferredFlag uint64 = 1 << 34
	// outcomeShift is the bit position of a finished transaction's outcome.
	outcomeShift = 35

	abortedBits = finishedFlag | uint64(Aborted)<<outcomeShift
)

// guardResult is the result of an attempt to enter a useGuard.
type guardResult uint8

const (
	guardOK guardResult = iota
	// guardBusy means that a conflicting call is using the transaction.
	guardBusy
	// guardFinished means that the transaction has finished.
	guardFinished
)

// enterRead admits a read. After success the caller must call leaveRead.
func (g *useGuard) enterRead() guardResult {
	for {
		s := g.state.Load()
		if e := admitRead(s); e != guardOK {
			return e
		}
		if s&deferredFlag != 0 {
			return guardBusy
		}
		if g.state.CompareAndSwap(s, s+1) {
			return guardOK
		}
	}
}

func (g *useGuard) leaveRead() {
	if g.state.Add(^uint64(0)) == deferredFlag {
		g.runDeferred()
	}
}

// enterWrite admits a call that needs exclusive access. After success the caller must call leaveWrite or finish.
func (g *useGuard) enterWrite() guardResult {
	if g.state.CompareAndSwap(0, busyFlag) {
		return guardOK
	}
	if !g.isOpen() {
		return guardFinished
	}
	return guardBusy
}

func (g *useGuard) leaveWrite() {
	if g.state.And(^busyFlag) == busyFlag|deferredFlag {
		g.runDeferred()
	}
}

// whenIdle runs f with exclusive access: at once, or else when the last running call leaves. No further call is
// admitted before that. f does not run if the transaction finishes first. Several functions run in no particular order.
func (g *useGuard) whenIdle(f func()) {
	call := &deferredCall{run: f, next: g.deferred.Load()}
	for !g.deferred.CompareAndSwap(call.next, call) {
		call.next = g.deferred.Load()
	}
	g.state.Or(deferredFlag)
	g.runDeferred()
}

// runDeferred runs the functions of whenIdle, unless a call is running.
func (g *useGuard) runDeferred() {
	if !g.state.CompareAndSwap(deferredFlag, busyFlag) {
		return
	}
	defer g.leaveWrite()
	for call := g.deferred.Swap(nil); call != nil; call = call.next {
		call.run()
	}
}

// finish marks the transaction as finished with outcome o. The caller has entered with enterWrite.
func (g *useGuard) finish(o Outcome) { g.state.Store(finishedFlag | uint64(o)<<outcomeShift) }

// tryAbort marks the transaction as aborted, even while reads are running. It fails if a writer has entered or the
// transaction has finished.
func (g *useGuard) tryAbort() guardResult {
	for {
		s := g.state.Load()
		if e := admitRead(s); e != guardOK {
			return e
		}
		if g.state.CompareAndSwap(s, s|abortedBits) {
			return guardOK
		}
	}
}

// forceAbort marks an open transaction as aborted, even while calls are using it. Those calls leave the guard as usual.
func (g *useGuard) forceAbort() {
	if g.isOpen() {
		g.state.Or(abortedBits)
	}
}

// isOpen reports whether the transaction has not finished.
func (g *useGuard) isOpen() bool { return g.state.Load()&finishedFlag == 0 }

// noWriter reports whether no call has exclusive access. Once the transaction has finished, a true result is final.
func (g *useGuard) noWriter() bool { return g.state.Load()&busyFlag == 0 }

// outcome returns the outcome of a finished transaction, or Unknown if it is still open.
func (g *useGuard) outcome() Outcome { return Outcome(g.state.Load() >> outcomeShift) }

// admitRead returns the result of a read's attempt to enter in the given state.
func admitRead(state uint64) guardResult {
	switch {
	case state&finishedFlag != 0:
		return guardFinished
	case state&busyFlag != 0:
		return guardBusy
	}
	return guardOK
}

// enterRead enters the guard as a reader, if the transaction can still commit. After success the caller must call
// guard.leaveRead.
func (t *Txn) enterRead(op string) error {
	if e := t.guard.enterRead(); e != guardOK {
		return t.guardError(op, e)
	}
	if err := t.checkCommittable(op); err != nil {
		t.guard.leaveRead()
		return err
	}
	return nil
}

// enterWrite enters the guard exclusively, if the client is open and the transaction can still commit. After success
// the caller must call guard.leaveWrite.
func (t *Txn) enterWrite(op string) error {
	if t.snapshot.client.closed.Load() {
		return newError(op, ErrClosed, "", "")
	}
	if e := t.guard.enterWrite(); e != guardOK {
		return t.guardError(op, e)
	}
	if err := t.checkCommittable(op); err != nil {
		t.guard.leaveWrite()
		return err
	}
	return nil
}

// enterKeyWrite enters the guard for a Put, Insert or Delete. In a pipelined transaction it also waits for space in the
// buffer. After success the caller must call leaveKeyWrite.
func (t *Txn) enterKeyWrite(op string) error {
	if err := t.enterWrite(op); err != nil || t.flusher == nil {
		return err
	}
	if err := t.flusher.waitForSpace(op); err != nil {
		t.guard.leaveWrite()
		return err
	}
	return nil
}

func (t *Txn) leaveKeyWrite(key []byte) {
	switch {
	case t.flusher == nil:
	case t.flushesAssertions(): // the next write starts the flush, because an assertion about key may follow
		t.engine.lastWritten = append(t.engine.lastWritten[:0], key...)
	default:
		t.flusher.maybeFlush()
	}
	t.leaveWrite()
}

// leaveLockCall leaves the guard after a call that may have taken locks. If the client was closed during the call, it
// rolls the transaction back.
func (t *Txn) leaveLockCall(ctx context.Context) {
	if t.guard.leaveWrite(); t.snapshot.client.closed.Load() {
		t.abortIfIdle(ctx)
	}
}

// guardError returns the error for a call that the guard has rejected.
func (t *Txn) guardError(op string, e guardResult) *Error {
	switch {
	case e == guardFinished && t.closedByClient.Load():
		return newError(op, ErrClosed, "", "")
	case e == guardFinished:
		return newError(op, ErrFinished, "", "")
	}
	return newError(op, ErrConcurrentUse, "", "")
}
