package txn

import (
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// locking spreads keys that are to be locked over regions. Requests can meet locks of other transactions:
//
//	calling ──locked by others──▶ resolving ──gone, or a pause──▶ calling
//	   ├─ locked: free
//	   └─ region changed: free, its keys are grouped again
//
// D is what its parent keeps for a batch.
type locking[D printed] struct {
	fanout.Engine[locker[D]]
}

// printed is part of [sm.Machine], for values that can be copied.
type printed interface{ fingerprint(h *sm.Hash) }

// locker is what a worker has beside its call.
type locker[D printed] struct {
	// resolving: the locks that the last request has met are being resolved.
	resolving bool
	resolver  lock.Resolver
	own       D
}

// hopWorkers is the address of the first worker's call below a machine that spreads keys over regions, hopResolver that
// of a resolver below the call of its worker.
const (
	hopWorkers  = 2
	hopResolver = 1
)

// step hands an event to the child that it is meant for. It returns the worker that it was, -1 if there is none.
func (l *locking[D]) step(env *sm.Env, ev *ports.Event, out *sm.Effects) int {
	if i := l.Step(env, ev, out); i >= 0 {
		return i
	}
	i, hop := l.Addressee(env, ev)
	if hop != hopResolver || !l.Worker(i).Data.resolving {
		return -1
	}
	l.stepResolver(env, ev, i, out)
	return i
}

func (l *locking[D]) stepResolver(env *sm.Env, ev *ports.Event, i int, out *sm.Effects) {
	l.Enter(env, i)
	env.Enter(hopResolver)
	l.Worker(i).Data.resolver.Step(env, ev, out)
	env.Leave()
	env.Leave()
}

// resolve begins to resolve the locks that a worker has met. The worker waits for no other locks.
func (l *locking[D]) resolve(env *sm.Env, now ports.Instant, i int, s lock.Spec, met []ports.Lock, out *sm.Effects) {
	d := &l.Worker(i).Data
	d.resolving, s.KeysFirst = true, true
	l.Enter(env, i)
	env.Enter(hopResolver)
	d.resolver.Start(env, now, s, met, out)
	env.Leave()
	env.Leave()
}

// resolved returns what became of the locks that a worker has met, nil as long as they are being resolved.
func (l *locking[D]) resolved(i int) *lock.Result {
	d := &l.Worker(i).Data
	if !d.resolver.Resolved() {
		return nil
	}
	d.resolving = false
	return d.resolver.Result()
}

// cancel ends everything that is awaited. The failure says what was tried.
func (l *locking[D]) cancel(env *sm.Env, cancel *ports.Event, out *sm.Effects) sm.Failure {
	f := sm.Failure{Code: sm.FailCancelled}
	l.Cancel(env, cancel, &f, out)
	busy := l.Busy()
	for i := busy.Next(0); i >= 0; i = busy.Next(i + 1) {
		if d := &l.Worker(i).Data; d.resolving {
			l.stepResolver(env, cancel, i, out)
			tried := d.resolver.Result().Failure
			f.Join(&tried)
		}
	}
	return f
}

// CloneInto implements [sm.Cloneable].
func (l *locking[D]) CloneInto(dst *locking[D]) {
	l.Engine.CloneInto(&dst.Engine)
	for i := range l.Workers() {
		from, to := &l.Worker(i).Data, &dst.Worker(i).Data
		to.resolving, to.own = from.resolving, from.own
		from.resolver.CloneInto(&to.resolver)
	}
}

// Fingerprint implements [sm.Machine].
func (l *locking[D]) Fingerprint(h *sm.Hash) {
	l.Engine.Fingerprint(h)
	for i := range l.Workers() {
		d := &l.Worker(i).Data
		h.Bool(d.resolving)
		d.resolver.Fingerprint(h)
		d.own.fingerprint(h)
	}
}

// String lists what is awaited, each behind "; ".
func (l *locking[D]) String() string {
	s, busy := l.Engine.String(), l.Busy()
	for i := busy.Next(0); i >= 0; i = busy.Next(i + 1) {
		if d := &l.Worker(i).Data; d.resolving {
			s += "; " + d.resolver.String()
		}
	}
	return s
}
