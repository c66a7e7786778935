package simtest

import (
	"cmp"
	"context"

	"github.com/tikvx/tikvx/ports"
)

// operation describes the code of a lease or of client-go's API that an actor is running. The timestamps of that code
// do not reach the application, so they do not rule out reduction.
type operation struct {
	// singleStep is set if the operation's calls are no steps of their own.
	singleStep bool
	// txn is the start timestamp of the transaction that the operation's timestamps serve, or 0.
	txn ports.Timestamp
}

// inSingleStep reports whether the actor must not be held before its operation has ended.
func (a *actor) inSingleStep() bool { return a.operation != nil && a.operation.singleStep }

// operator waits for the caller's turn, and returns its actor. It returns nil if the run treats the calls of operations
// like those of the application, or is over.
func (p pacer) operator() *actor {
	if !p.w.mode.revised || p.client.driver == nil {
		return nil
	}
	p.w.sched.awaitTurn(0)
	return p.w.sched.running()
}

func (p pacer) BeginOperation(ctx context.Context, name string) (end func()) {
	if a := p.operator(); a != nil && !a.spawned && !a.inSingleStep() {
		c := &call{op: name, kind: plainCall, client: p.client, actor: a, outer: a.call, began: p.w.sim.Now()}
		c.ctx = ctx
		c.deadline, _ = ctx.Deadline()
		c.internal = true
		p.w.sched.adopt(a, p.client.process)
		a.pace.lastCall = callerPCs()
		a.call = c // the stepper must know the deadline while it holds the actor
		p.s.beforeCall(c)
		a.call = c.outer
	}
	return p.ContinueOperation()
}

func (p pacer) ContinueOperation() (end func()) { return p.enter(operation{singleStep: true}) }

func (p pacer) HideTimestamps(start ports.Timestamp) (end func()) {
	return p.enter(operation{txn: start})
}

// enter begins an operation, unless the caller is already in one.
func (p pacer) enter(o operation) (end func()) {
	a := p.operator()
	if a == nil || a.operation != nil {
		return func() {}
	}
	defer p.w.sched.publish()
	a.operation = &o
	return func() {
		defer p.w.sched.publish()
		a.operation = nil
		if o.singleStep && p.w.sched.running() == a && a.call == nil && !a.killed() {
			p.s.slowPoller(a)
			p.s.holdEarly(a)
			p.w.haltIfKilled(a)
		}
	}
}

func (p pacer) OnTimestampUse(feature string) {
	sched := p.w.sched
	if a := sched.running(); a == nil || a.goroutine != sched.callerID() || a.operation == nil {
		p.s.cannotReduce(feature)
	}
}

// OnTimestamp adds a hidden timestamp that outlasts its step to the state. It counts as the start of a transaction,
// since later calls can read at it, or conflict with the writes after it.
func (p pacer) OnTimestamp(ts ports.Timestamp) {
	a := p.caller()
	if a != nil && a.operation == nil {
		p.s.noteTimestamp(a, ts)
	}
	if a == nil || a.operation == nil || a.operation.singleStep {
		return
	}
	st, start := p.s.state, cmp.Or(a.operation.txn, ts)
	st.open(a.call, ts, func() (open, locking bool) {
		_, finished := st.finishedTxns.Load(start)
		return !finished, false
	})
}

func (p pacer) OnFinish(start ports.Timestamp) { p.s.state.finishedTxns.Store(start, true) }

func (p pacer) OnOpen(ts ports.Timestamp, status func() (open, locking bool)) {
	a, st := p.caller(), p.s.state
	if a == nil {
		return
	}
	if a.operation != nil && a.operation.txn == ts {
		if i, found := st.find(ts); found { // from OnTimestamp
			st.snapshots[i].status = status
			return
		}
		st.cannotReduce("a start timestamp of its own choice")
	}
	st.open(a.call, ts, status)
	if a.call.kind == updateCall { // its function runs next
		p.s.holdCode(a)
	}
}
