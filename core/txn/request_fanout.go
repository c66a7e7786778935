package txn

import (
	"time"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// lockFanout sends the batches of a command that locks keys to their regions, and resolves the locks of other
// transactions that block those batches. Each worker has these states:
//
//	calling ──locked by others──▶ resolving ──resolved, or a backoff──▶ calling
//	   ├─ locked: free
//	   └─ region changed: free, its keys are grouped again
//
// D is the parent machine's state for one batch.
type lockFanout[D fingerprinter] struct {
	fanout.Engine[lockWorker[D]]
}

// fingerprinter is the Fingerprint method of [sm.Machine], for batch states that are copied by value.
type fingerprinter interface{ fingerprint(h *sm.Hash) }

// lockWorker is a worker's state other than its call.
type lockWorker[D fingerprinter] struct {
	// resolving is set while the locks that blocked the last request are being resolved.
	resolving bool
	resolver  lock.Resolver
	batch     D
}

// A machine that sends batches to several regions passes each event to the child that the event's token names. The
// tokens of worker i begin with hopWorkers+i. Those of a worker's lock resolver continue with hopResolver.
const (
	hopWorkers  = 2
	hopResolver = 1
)

// step dispatches an event to the call or resolver that it addresses. It returns the worker's index, or -1 if there is
// none.
func (l *lockFanout[D]) step(env *sm.Env, ev *ports.Event, out *sm.Effects) int {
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

func (l *lockFanout[D]) stepResolver(env *sm.Env, ev *ports.Event, i int, out *sm.Effects) {
	l.Enter(env, i)
	env.Enter(hopResolver)
	l.Worker(i).Data.resolver.Step(env, ev, out)
	env.Leave()
	env.Leave()
}

// resolve starts to resolve the locks that have blocked worker i. The worker waits only for these locks.
func (l *lockFanout[D]) resolve(env *sm.Env, now ports.Instant, i int, s lock.Spec, met []ports.Lock, out *sm.Effects) {
	d := &l.Worker(i).Data
	d.resolving, s.KeysFirst = true, true
	l.Enter(env, i)
	env.Enter(hopResolver)
	d.resolver.Start(env, now, s, met, out)
	env.Leave()
	env.Leave()
}

// resolved returns the result of worker i's lock resolution, or nil while that is in progress.
func (l *lockFanout[D]) resolved(i int) *lock.Result {
	d := &l.Worker(i).Data
	if !d.resolver.Resolved() {
		return nil
	}
	d.resolving = false
	return d.resolver.Result()
}

// cancel stops all calls and resolvers. The failure lists the attempts that were made.
func (l *lockFanout[D]) cancel(env *sm.Env, cancel *ports.Event, out *sm.Effects) sm.Failure {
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
func (l *lockFanout[D]) CloneInto(dst *lockFanout[D]) {
	l.Engine.CloneInto(&dst.Engine)
	for i := range l.Workers() {
		from, to := &l.Worker(i).Data, &dst.Worker(i).Data
		to.resolving, to.batch = from.resolving, from.batch
		from.resolver.CloneInto(&to.resolver)
	}
}

// Fingerprint implements [sm.Machine].
func (l *lockFanout[D]) Fingerprint(h *sm.Hash) {
	l.Engine.Fingerprint(h)
	for i := range l.Workers() {
		d := &l.Worker(i).Data
		h.Bool(d.resolving)
		d.resolver.Fingerprint(h)
		d.batch.fingerprint(h)
	}
}

// String lists the pending calls and resolvers, each after "; ".
func (l *lockFanout[D]) String() string {
	s, busy := l.Engine.String(), l.Busy()
	for i := busy.Next(0); i >= 0; i = busy.Next(i + 1) {
		if d := &l.Worker(i).Data; d.resolving {
			s += "; " + d.resolver.String()
		}
	}
	return s
}

// youngLockBackoff is a writer's maximum backoff for the lock of a transaction that has just started.
const youngLockBackoff = 20 * time.Millisecond

// HolderAge returns the age that the lock's owner had when its status was checked.
func HolderAge(by *sm.Wait) time.Duration {
	if by.Holder == 0 || by.Seen <= by.Holder {
		return 0
	}
	return ts.Sub(by.Seen, by.Holder)
}

// maxLockBackoff returns a writer's maximum backoff for a lock: a tenth of the age of the lock's owner. Most
// transactions finish soon, and the longer a writer backs off, the longer others wait for the writer's locks.
func maxLockBackoff(r *lock.Result) time.Duration {
	return min(r.Wait, max(HolderAge(&r.By)/10, youngLockBackoff))
}
