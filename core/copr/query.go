package copr

import (
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Query runs a plan on key ranges. Call Init, and step it with EventStart. It emits [sm.EffectAnswer] when it has a
// part or is done. Each further EventStart asks for the next part.
//
//	idle ──Start──▶ waiting ──a part──▶ yielding
//	                 │   ▲                │  │
//	                 │   └─────Start──────┘  │ failure, cancel, Stop
//	   the last part,▼                       │
//	 failure, cancel finished ◀──────────────┘
//
// While it is yielding, the machine takes replies but sends no plan, because the caller steps it with the events of
// that period only afterwards. Each worker passes through these states:
//
//	free ──a task──▶ calling ──reply──▶ free, and the rest of the task is queued
//	                  │  ▲ └──first reply of a stream──▶ paused ⇄ receiving ──end──▶ free
//	             lock ▼  │                                            │
//	            locked ──▶ resolving            lock: locked; broken: calling
type Query struct {
	spec  Spec
	state queryState
	// stopped means that the caller wants no further part.
	stopped bool
	// waitDeadline is the end of the timeout that began when the caller asked for the next part.
	waitDeadline ports.Instant

	// pending has the tasks without a worker, in scan order.
	pending []task
	workers []*worker
	// busy is the set of workers with a task. Of these, ready have a call that is Ready, and paused have a stream without
	// a receive in flight.
	busy, ready, paused fanout.Set
	lookups             lookups

	// locked is the set of workers whose locks wait for the resolver's next round, and resolving is the set of the current
	// round.
	locked, resolving fanout.Set
	resolver          lock.Resolver

	unread unreadParts
	// part is the result of the last answer, or nil.
	part *Part `fp:"shared"`
	// expired is the failure of the last child that timed out and was restarted.
	expired, failure sm.FailureRef
}

type queryState uint8

const (
	queryIdle queryState = iota
	queryWaiting
	queryYielding
	queryFinished
)

var queryStates = [...]string{"idle", "waiting", "yielding", "finished"}

// The addresses of the children. Worker i has hopWorkers+i, for its call and for its stream.
const (
	hopLookups   = 1
	hopLocks     = 2
	hopSafePoint = 3
	hopWorkers   = 4
)

// Init prepares a query. The machine must be new, or Forget must have been called.
func (m *Query) Init(spec *Spec) {
	m.spec = *spec
	m.unread.ordered, m.unread.descending = spec.Ordered, spec.Descending
	if len(spec.Ranges) > 0 {
		m.pending = append(m.pending, task{span: spanOf(spec.Ranges), rows: spec.FirstRows})
	}
}

// Part returns the part of the last answer, or nil if the query has finished without one.
func (m *Query) Part() *Part { return m.part }

// Failure returns the reason why the query failed, or the zero Failure.
func (m *Query) Failure() *sm.Failure { return m.failure.OrZero() }

// Stop makes the next EventStart end the query.
func (m *Query) Stop() { m.stopped = true }

// Yielding reports whether the machine waits for its caller.
func (m *Query) Yielding() bool { return m.state == queryYielding }

// Txn implements [sm.Transactional].
func (m *Query) Txn() ports.Timestamp { return m.spec.TS }

// Done implements [sm.Machine].
func (m *Query) Done() bool { return m.state == queryFinished }

// Step implements [sm.Machine].
func (m *Query) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("copr.Query", queryStates[m.state], ev.Kind)
	switch {
	case m.state == queryFinished:
	case ev.Kind == ports.EventCancel, ev.Kind == ports.EventStart && m.stopped:
		m.cancel(env, ev.Now, out)
	case ev.Kind == ports.EventStart && m.state != queryWaiting:
		m.state, m.part, m.waitDeadline = queryWaiting, nil, m.deadlineFrom(ev.Now)
		m.reroute(env, ev.Now, out)
	case m.state != queryIdle:
		m.stepChild(env, ev, out)
	}
	if m.state == queryWaiting {
		m.advance(env, ev.Now, out)
	}
}

// stepChild passes an event to the child that it is addressed to.
func (m *Query) stepChild(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch hop := env.Hop(ev); hop {
	case hopLookups:
		m.lookups.onEvent(ev)
	case hopLocks:
		env.Enter(hopLocks)
		m.resolver.Step(env, ev, out)
		env.Leave()
	case hopSafePoint:
		env.Enter(hopSafePoint)
		m.unread.check.Step(env, ev, out)
		env.Leave()
	default:
		if i := int(hop) - hopWorkers; m.busy.Has(i) {
			m.stepWorker(env, ev, i, out)
		}
	}
}

// advance takes the next part, and starts all the work that is allowed. It answers the caller if there is a part.
func (m *Query) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	m.checkSafePoint(env, now, out)
	if m.state == queryWaiting && m.unread.checked() && m.hasNextPart() {
		m.part = m.unread.pop()
	}
	for m.state == queryWaiting && m.startNext(env, now, out) {
	}
	switch {
	case m.state != queryWaiting:
	case m.part == nil && m.reachedFailure():
		m.fail(env, now, m.pending[0].failure.Get(), out)
	case len(m.pending) == 0 && m.busy.Empty() && len(m.unread.heap) == 0:
		m.state = queryFinished
		out.Answer()
	case m.part != nil:
		m.state = queryYielding
		out.Answer()
	}
}

// startNext starts one request or one round of lock resolution. It returns false if there is nothing to start.
func (m *Query) startNext(env *sm.Env, now ports.Instant, out *sm.Effects) bool {
	if i := m.ready.Next(0); i >= 0 {
		m.ready.Remove(i)
		m.onReady(env, now, i, out)
		return true
	}
	return m.resolve(env, now, out) || m.receive(env, now, out) || m.startTask(env, now, out)
}

// deadlineFrom returns the deadline of a child that starts now.
func (m *Query) deadlineFrom(now ports.Instant) ports.Instant {
	if m.spec.Timeout == 0 {
		return m.spec.Deadline
	}
	return min(m.spec.Deadline, now.Add(m.spec.Timeout))
}

// mayRestart reports whether a child machine that has failed with f must be started again, with waitDeadline. If so, it
// records f in m.expired. A child that has timed out is restarted unless the caller has itself waited for a whole
// timeout, because the child's time may have passed while the caller processed a part. Any other failure is final.
func (m *Query) mayRestart(now ports.Instant, f *sm.Failure) bool {
	if f.Code == sm.FailDeadline && (m.state == queryYielding || now < m.waitDeadline) {
		m.expired = sm.Refer(*f)
		return true
	}
	return false
}

// fail ends the query with a failure.
func (m *Query) fail(env *sm.Env, now ports.Instant, f sm.Failure, out *sm.Effects) {
	if f.Code == sm.FailDeadline && m.expired.Failed() {
		f.Join(m.expired.OrNil())
	}
	m.cancelChildren(env, now, &sm.Failure{}, out)
	m.finish(f, out)
}

// cancel ends the query for its caller. The caller's deadline also arrives as a cancel, so the failure records the
// attempts.
func (m *Query) cancel(env *sm.Env, now ports.Instant, out *sm.Effects) {
	f := sm.Failure{Code: sm.FailCancelled}
	m.cancelChildren(env, now, &f, out)
	m.finish(f, out)
}

// cancelChildren ends all calls, streams and lock resolution, and joins their failures to f.
func (m *Query) cancelChildren(env *sm.Env, now ports.Instant, f *sm.Failure, out *sm.Effects) {
	cancel := ports.Event{Kind: ports.EventCancel, Now: now}
	for i := m.busy.Next(0); i >= 0; i = m.busy.Next(i + 1) {
		w := m.workers[i]
		m.closeStream(i, out)
		if s := w.call.State(); s == route.Waiting || s == route.Ready {
			env.Enter(hopWorkers + uint8(i))
			w.call.Step(env, &cancel, out)
			env.Leave()
			f.Join(w.call.Failure().OrZero())
		}
	}
	if !m.resolver.Resolved() {
		env.Enter(hopLocks)
		m.resolver.Step(env, &cancel, out)
		env.Leave()
		f.Join(&m.resolver.Result().Failure)
	}
	if !m.unread.check.Done() {
		waiting := m.unread.check.Failure()
		f.Join(&waiting)
	}
}

func (m *Query) finish(f sm.Failure, out *sm.Effects) {
	m.state, m.part, m.failure = queryFinished, nil, sm.Refer(f)
	out.Answer()
}

// protocolFailure returns the failure for a response that violates the protocol.
func protocolFailure(text string) sm.Failure { return sm.Failure{Code: sm.FailProtocol, Text: text} }
