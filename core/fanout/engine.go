package fanout

import (
	"math"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Engine spreads keys over regions. Each key is on this way:
//
//	stale ──grouped by region──▶ queued ──Next──▶ with a worker ──Release──▶ done
//	  ▲                                                │
//	  └───────────────────── Regroup ──────────────────┘
//
// After a failure nothing more is grouped or given to a worker. Workers that are busy
// stay so until the parent releases them.
//
// D is what the parent keeps for one worker. A child machine; the zero Engine has no keys.
// Not safe for concurrent use.
type Engine[D any] struct {
	// fresh: grouping is the keys of Start, which wait to be grouped. grouped: groups splits grouping.
	fresh, grouped bool
	// hopWorkers is the address of the first worker's call below the parent.
	hopWorkers uint8
	failure    sm.FailureRef
	busy       Set
	workers    []Worker[D]
	// stale are the batches that are to be grouped again, queue those that wait for a worker.
	// Both are stacks.
	stale, queue []Batch
	// pace bounds the requests under way if the rules say so.
	pace     Pace
	grouping Batch
	groups   route.Groups
}

// Worker carries one batch to its region.
type Worker[D any] struct {
	Batch Batch
	Call  route.Call
	// Data is the parent's: the request, which it fills in for each attempt anew, and whatever
	// else belongs to the batch. It is zero when Next returns the worker. What decides future
	// behaviour, the parent clones and adds to its fingerprint.
	Data D
}

// hopGroups is the address of the grouping below the parent.
const hopGroups = 1

// Start begins with keys, which are sorted, distinct and borrowed until the next Start or
// Forget. The parent leaves hop 1 and [MaxWorkers] hops from hopWorkers on to the engine.
// Nothing is asked for before [Engine.Next].
func (e *Engine[D]) Start(keys [][]byte, hopWorkers uint8) {
	e.Forget()
	e.hopWorkers = hopWorkers
	e.grouping.Keys, e.fresh = keys, true
}

// keepWorkers and keepBatches are what Shrink keeps.
const (
	keepWorkers = 8
	keepBatches = 64
)

// Shrink is Forget for a machine that is kept although its next command is probably small:
// memory that only large ones need goes.
func (e *Engine[D]) Shrink() {
	e.Forget()
	if cap(e.workers) > keepWorkers {
		e.workers = nil
	}
	if cap(e.stale) > keepBatches {
		e.stale = nil
	}
	if cap(e.queue) > keepBatches { // one for each group, and more
		e.queue, e.groups = nil, route.Groups{}
	}
}

// Forget drops everything but memory, which the next Start uses again.
func (e *Engine[D]) Forget() {
	e.failure, e.pace = sm.FailureRef{}, Pace{}
	if e.hopWorkers == 0 { // not started: a reset of its parent has come before
		return
	}
	e.groups.Forget()
	clear(e.stale)
	clear(e.queue)
	clear(e.workers)
	e.stale, e.queue, e.workers = e.stale[:0], e.queue[:0], e.workers[:0]
	e.grouping = Batch{}
	e.fresh, e.grouped, e.busy, e.hopWorkers = false, false, Set{}, 0
}

// Pace returns the limit that the [Pace] has learnt, or was set to; 0 if neither.
func (e *Engine[D]) Pace() int { return e.pace.limit }

// SetPace lets a command begin with the limit at which another one has ended; 0 is [FirstPace].
func (e *Engine[D]) SetPace(limit int) { e.pace = Pace{limit: limit} }

// Done reports that no worker is busy and none will be.
func (e *Engine[D]) Done() bool {
	return e.busy.Empty() && (e.failure.Failed() || e.Distributed())
}

// Distributed reports that every key is with a worker or done, so that [Engine.Next] has nothing to do.
func (e *Engine[D]) Distributed() bool {
	return !e.fresh && !e.grouped && len(e.stale)+len(e.queue) == 0
}

// Idle reports that nothing is awaited: no worker is busy, and the table is not asked for regions.
func (e *Engine[D]) Idle() bool { return e.busy.Empty() && (!e.grouped || e.groups.Done()) }

// Failure returns the first failure: why keys could not be grouped, or the argument of [Engine.Fail].
func (e *Engine[D]) Failure() sm.FailureRef { return e.failure }

// Fail ends the distribution of batches. Only the first failure counts.
func (e *Engine[D]) Fail(f sm.Failure) {
	if !e.failure.Failed() {
		e.failure = sm.Refer(f)
	}
}

// Busy returns the workers that carry a batch.
func (e *Engine[D]) Busy() Set { return e.busy }

// Workers returns the number of workers that there are, busy or not.
func (e *Engine[D]) Workers() int { return len(e.workers) }

// Worker returns a worker. The pointer is valid until Next.
func (e *Engine[D]) Worker(i int) *Worker[D] { return &e.workers[i] }

// Untried reports whether there is a key that waits for a worker, and that no earlier request
// can have written.
func (e *Engine[D]) Untried() bool {
	clean := func(b Batch) bool { return !b.Doubt }
	return (e.fresh || e.grouped) && clean(e.grouping) ||
		slices.ContainsFunc(e.stale, clean) || slices.ContainsFunc(e.queue, clean)
}

// Addressee returns the busy worker for which an event is meant, -1 if there is none. The hop is 0
// if it is meant for the worker's call, and otherwise the address of a machine below it, which the
// parent keeps in [Worker.Data].
func (e *Engine[D]) Addressee(env *sm.Env, ev *ports.Event) (i int, hop uint8) {
	i = int(env.Hop(ev)) - int(e.hopWorkers)
	if !e.busy.Has(i) {
		return -1, 0
	}
	e.Enter(env, i)
	hop = env.Hop(ev)
	env.Leave()
	return i, hop
}

// Step hands an event to the child that it is meant for. It returns the worker whose call
// it was, -1 if it was none that awaits something.
func (e *Engine[D]) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) int {
	if e.grouped && env.Hop(ev) == hopGroups {
		env.Enter(hopGroups)
		e.groups.Step(env, ev, out)
		env.Leave()
	}
	i, hop := e.Addressee(env, ev)
	if i < 0 || hop != 0 || e.workers[i].Call.State() != route.Waiting {
		return -1
	}
	call := &e.workers[i].Call
	if attempt := call.Attempt(); attempt.Settle(ev) {
		e.pace.Answered(call.SentAt(), ev.Now, ev.Kind != ports.EventReply || busy(ev.Reply), e.busy.Len())
	}
	e.stepWorker(env, ev, i, out)
	return i
}

// busy reports whether a store has refused a request because it has too much to do.
func busy(reply ports.Reply) bool {
	if reply == nil {
		return false
	}
	fault := ports.FaultOf(reply)
	return fault != nil && fault.Kind == ports.FaultServerIsBusy
}

// stepWorker hands an event to a worker's call, whatever its address is.
func (e *Engine[D]) stepWorker(env *sm.Env, ev *ports.Event, i int, out *sm.Effects) {
	e.Enter(env, i)
	e.workers[i].Call.Step(env, ev, out)
	env.Leave()
}

// Cancel ends the grouping and all calls that await something. It adds to a failure what they
// have tried and waited for; the one that tried most is decisive.
func (e *Engine[D]) Cancel(env *sm.Env, cancel *ports.Event, f *sm.Failure, out *sm.Effects) {
	if e.grouped {
		env.Enter(hopGroups)
		e.groups.Step(env, cancel, out)
		env.Leave()
		f.Join(e.groups.Failure().OrZero())
		e.ungroup()
	}
	for i := e.busy.Next(0); i >= 0; i = e.busy.Next(i + 1) {
		if call := &e.workers[i].Call; !call.Done() {
			e.stepWorker(env, cancel, i, out)
			tried := call.Result().Failure
			f.Join(&tried)
		}
	}
}

// Enter makes the call of a worker the machine being stepped, for methods of [route.Call]
// that the engine has no form of. [sm.Env.Leave] ends it.
func (e *Engine[D]) Enter(env *sm.Env, i int) { env.Enter(e.hopWorkers + uint8(i)) }

// Next groups keys and gives a batch to a free worker. It returns the worker, whose call
// is started, or -1: nothing can be done before the next event, or the engine has failed.
func (e *Engine[D]) Next(env *sm.Env, now ports.Instant, r *Rules, out *sm.Effects) int {
	if e.Distributed() {
		return -1
	}
	e.group(env, now, r, out)
	i := e.busy.Free(env.Knobs)
	if e.failure.Failed() || len(e.queue) == 0 || i < 0 || r.Workers > 0 && i >= r.Workers ||
		r.Paced && e.busy.Len() >= e.pace.Limit() || !e.lead(r) {
		return -1
	}
	if i == len(e.workers) {
		e.grow(Limit(env.Knobs))
	}
	w := &e.workers[i]
	e.take(r, &w.Batch)
	w.Data = *new(D) // on its own, so that it is cleared in place
	e.busy.Add(i)
	spec := &r.Call
	spec.By, spec.Key, spec.Region = route.ByRegion, w.Batch.Keys[0], w.Batch.Region
	if spec.Attributes.ResourceGroup != "" {
		spec.Bytes = max(r.size(&w.Batch), r.Pays)
	}
	e.Enter(env, i)
	w.Call.Start(env, now, *spec, out)
	env.Leave()
	return i
}

// Send submits the request of a worker whose call is Ready.
func (e *Engine[D]) Send(env *sm.Env, now ports.Instant, i int, req ports.Request, out *sm.Effects) {
	w := &e.workers[i]
	e.Enter(env, i)
	w.Call.Send(env, now, req, out)
	env.Leave()
	w.Batch.Resent = true
}

// Again sends the batch of a worker again whose call has got a reply, see [route.Call.Again].
func (e *Engine[D]) Again(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	e.Enter(env, i)
	e.workers[i].Call.Again(env, now, out)
	env.Leave()
}

// Pause is Again after a pause, see [route.Call.Pause].
func (e *Engine[D]) Pause(env *sm.Env, now ports.Instant, i int, kind backoff.Kind, ceiling time.Duration,
	out *sm.Effects) {
	e.Enter(env, i)
	e.workers[i].Call.Pause(env, now, kind, ceiling, out)
	env.Leave()
}

// Release makes a worker free for another batch. The worker stays as it is until Next.
func (e *Engine[D]) Release(i int) { e.busy.Remove(i) }

// Regroup releases a worker and lets its keys be grouped by something newer than [Batch.Region].
func (e *Engine[D]) Regroup(i int) {
	b := e.workers[i].Batch
	b.Share, b.Doubt = math.MaxUint64, e.workers[i].Doubtful()
	e.stale = append(e.stale, b)
	e.Release(i)
}

// Doubtful reports whether a request with keys of the worker's batch may have been applied.
func (w *Worker[D]) Doubtful() bool { return w.Batch.Doubt || w.Call.MayBeApplied() }

// group moves keys from stale to the queue until an answer is awaited or nothing is left.
func (e *Engine[D]) group(env *sm.Env, now ports.Instant, r *Rules, out *sm.Effects) {
	for !e.failure.Failed() {
		if !e.grouped {
			if !e.fresh {
				if len(e.stale) == 0 {
					return
				}
				pop(&e.stale, &e.grouping)
			}
			e.fresh, e.grouped = false, true
			env.Enter(hopGroups)
			e.groups.Start(env, now, e.grouping.Keys, e.grouping.Region, r.Call.Deadline, out)
			env.Leave()
		}
		if !e.groups.Done() {
			return
		}
		if f := e.groups.Failure(); f.Failed() {
			e.failure = f
			e.ungroup()
			return
		}
		e.enqueue(r)
		e.grouping, e.grouped = Batch{}, false
	}
}

// ungroup gives up the grouping.
func (e *Engine[D]) ungroup() {
	e.stale = append(e.stale, e.grouping)
	e.grouping, e.grouped = Batch{}, false
}

// enqueue queues the groups such that they are taken in the order that the rules demand.
func (e *Engine[D]) enqueue(r *Rules) {
	n := len(e.queue)
	groups := e.groups.List()
	for i := range groups {
		g := &groups[i]
		e.queue = append(e.queue, e.grouping)
		b := &e.queue[n+i]
		b.narrow(g.From, g.To)
		b.Region, b.Share = g.Region, max(b.Share, uint64(len(b.Keys)))
	}
	if !r.Backwards && len(groups) > 1 {
		slices.Reverse(e.queue[n:])
	}
}

// lead brings the key that leads to the top of the queue, if the rules name one. It reports
// whether a batch may be taken.
func (e *Engine[D]) lead(r *Rules) bool {
	if r.Leads == NoLead {
		return true
	}
	last := len(e.queue) - 1
	i := last
	for i >= 0 && !e.queue[i].Holds(r.Lead) {
		i--
	}
	if i < 0 {
		return r.Leads == Early
	}
	if i != last {
		e.queue[i], e.queue[last] = e.queue[last], e.queue[i]
	}
	b := &e.queue[last]
	if n := r.Lead - b.From; n > 0 && (r.Leads == Alone || r.fitting(b) <= n) {
		e.split(b, n)
	}
	return true
}

// take moves from the queue to b as many keys of one region as a request carries.
func (e *Engine[D]) take(r *Rules, b *Batch) {
	pop(&e.queue, b)
	if n := r.fitting(b); n < len(b.Keys) {
		e.split(b, n)
	}
}

// split leaves n keys in a batch, which may be in the queue, and puts the others on top of the queue.
func (e *Engine[D]) split(b *Batch, n int) {
	rest := *b
	rest.narrow(n, len(b.Keys))
	b.narrow(0, n)
	e.queue = append(e.queue, rest)
}

// grow adds a worker, and makes room for all that are needed for what is queued, at most
// limit. Workers may be moved: no machine keeps a pointer into itself.
func (e *Engine[D]) grow(limit int) {
	n := len(e.workers)
	if n == cap(e.workers) {
		e.workers = slices.Grow(e.workers, min(max(len(e.queue), n), limit-n))
	}
	e.workers = e.workers[:n+1]
}

// pop moves the last batch of a stack to b and leaves nothing of it behind.
func pop(stack *[]Batch, b *Batch) {
	last := len(*stack) - 1
	*b = (*stack)[last]
	(*stack)[last] = Batch{}
	*stack = (*stack)[:last]
}
