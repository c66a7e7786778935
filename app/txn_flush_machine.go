package app

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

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

// releaseResources releases the GC hold and the context callback of a transaction that can no longer commit, because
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
