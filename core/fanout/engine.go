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

// Engine spreads keys over regions. Each key passes through these states:
//
//	stale ──grouped by region──▶ queued ──Next──▶ with a worker ──Release──▶ done
//	  ▲                                                │
//	  └───────────────────── Regroup ──────────────────┘
//
// After a failure, no more keys are grouped or assigned to a worker. Busy workers stay busy until the parent releases
// them.
//
// D is the parent's per-worker state. Engine is a child machine, and its zero value has no keys. Not safe for
// concurrent use.
type Engine[D any] struct {
	// needsGrouping means that the grouping field holds the keys from Start, and that their grouping has not begun.
	// isGrouping means that the groups machine is splitting the keys of the grouping field by region.
	needsGrouping, isGrouping bool
	// The event tokens of worker i begin with hopWorkers+i.
	hopWorkers uint8
	failure    sm.FailureRef
	busy       Set
	workers    []Worker[D]
	// stale holds the batches to regroup, and queue the batches that are waiting for a worker. Both are stacks.
	stale, queue []Batch
	// pace limits the requests in flight if Rules.Paced is set.
	pace     Pace
	grouping Batch
	groups   route.Groups
}

// Worker sends one batch to its region.
type Worker[D any] struct {
	Batch Batch
	Call  route.Call
	// Data is the parent's state for the batch, including the request, which the parent rebuilds for each attempt. It is
	// zero when Next returns the worker. The parent must clone and fingerprint the parts that affect future behaviour.
	Data D
}

// hopGroups is the address of the route.Groups child below the parent.
const hopGroups = 1

// Start sets the keys, which must be sorted and distinct, and are borrowed until the next Start or Forget. The parent
// reserves these child addresses (hops) for the engine: 1, and [MaxWorkers] addresses starting at hopWorkers. Nothing
// is requested before [Engine.Next].
func (e *Engine[D]) Start(keys [][]byte, hopWorkers uint8) {
	e.Forget()
	e.hopWorkers = hopWorkers
	e.grouping.Keys, e.needsGrouping = keys, true
}

// keepWorkers and keepBatches are the largest buffer capacities that Shrink keeps.
const (
	keepWorkers = 8
	keepBatches = 64
)

// Shrink is like Forget, but also frees buffers that only large commands need. It suits a pooled machine whose next
// command is probably small.
func (e *Engine[D]) Shrink() {
	e.Forget()
	if cap(e.workers) > keepWorkers {
		e.workers = nil
	}
	if cap(e.stale) > keepBatches {
		e.stale = nil
	}
	if cap(e.queue) > keepBatches { // the queue has at least one batch per group
		e.queue, e.groups = nil, route.Groups{}
	}
}

// Forget resets the engine and keeps its buffers for the next Start.
func (e *Engine[D]) Forget() {
	e.failure, e.pace = sm.FailureRef{}, Pace{}
	if e.hopWorkers == 0 { // not started since the last reset
		return
	}
	e.groups.Forget()
	clear(e.stale)
	clear(e.queue)
	clear(e.workers)
	e.stale, e.queue, e.workers = e.stale[:0], e.queue[:0], e.workers[:0]
	e.grouping = Batch{}
	e.needsGrouping, e.isGrouping, e.busy, e.hopWorkers = false, false, Set{}, 0
}

// Pace returns the current concurrency limit of the engine's [Pace], or 0 if it was never adapted or set.
func (e *Engine[D]) Pace() int { return e.pace.limit }

// SetPace sets the initial concurrency limit, typically to the final limit of an earlier command. 0 means [FirstPace].
func (e *Engine[D]) SetPace(limit int) { e.pace = Pace{limit: limit} }

// Done reports whether no worker is busy and no further batch will be started.
func (e *Engine[D]) Done() bool {
	return e.busy.Empty() && (e.failure.Failed() || e.Distributed())
}

// Distributed reports whether every key is with a worker or done, so that [Engine.Next] has nothing to do.
func (e *Engine[D]) Distributed() bool {
	return !e.needsGrouping && !e.isGrouping && len(e.stale)+len(e.queue) == 0
}

// Idle reports whether no worker is busy and no region lookup is pending.
func (e *Engine[D]) Idle() bool { return e.busy.Empty() && (!e.isGrouping || e.groups.Done()) }

// Failure returns the first failure: why keys could not be grouped, or the argument of [Engine.Fail].
func (e *Engine[D]) Failure() sm.FailureRef { return e.failure }

// Fail stops the assignment of batches. Only the first failure is kept.
func (e *Engine[D]) Fail(f sm.Failure) {
	if !e.failure.Failed() {
		e.failure = sm.Refer(f)
	}
}

// Busy returns the workers that have a batch.
func (e *Engine[D]) Busy() Set { return e.busy }

// Workers returns the number of workers, busy or not.
func (e *Engine[D]) Workers() int { return len(e.workers) }

// Worker returns a worker. The pointer is valid until Next.
func (e *Engine[D]) Worker(i int) *Worker[D] { return &e.workers[i] }

// Untried reports whether some key is waiting for a worker and cannot have been written by an earlier request.
func (e *Engine[D]) Untried() bool {
	clean := func(b Batch) bool { return !b.Doubt }
	return (e.needsGrouping || e.isGrouping) && clean(e.grouping) ||
		slices.ContainsFunc(e.stale, clean) || slices.ContainsFunc(e.queue, clean)
}

// Addressee returns the busy worker to which an event is addressed, or -1. hop is 0 if the event is for the worker's
// call. Otherwise it is the address of a child machine that the parent keeps in [Worker.Data].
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

// Step passes an event to the child to which it is addressed. It returns the worker whose waiting call received the
// event, or -1.
func (e *Engine[D]) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) int {
	if e.isGrouping && env.Hop(ev) == hopGroups {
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
		e.pace.Answered(call.SentAt(), ev.Now, ev.Kind != ports.EventReply || isServerBusy(ev.Reply), e.busy.Len())
	}
	e.stepWorker(env, ev, i, out)
	return i
}

// isServerBusy reports whether a reply is a ServerIsBusy error that concerns the store.
func isServerBusy(reply ports.Reply) bool {
	if reply == nil {
		return false
	}
	fault := ports.FaultOf(reply)
	return fault != nil && fault.Kind == ports.FaultServerIsBusy && !fault.LockQueueFull()
}

// stepWorker passes an event to a worker's call, regardless of the event's address.
func (e *Engine[D]) stepWorker(env *sm.Env, ev *ports.Event, i int, out *sm.Effects) {
	e.Enter(env, i)
	e.workers[i].Call.Step(env, ev, out)
	env.Leave()
}

// Cancel cancels the grouping and all unfinished calls. It merges their attempt histories and wait reasons into f; the
// call with the most attempts takes precedence.
func (e *Engine[D]) Cancel(env *sm.Env, cancel *ports.Event, f *sm.Failure, out *sm.Effects) {
	if e.isGrouping {
		env.Enter(hopGroups)
		e.groups.Step(env, cancel, out)
		env.Leave()
		f.Join(e.groups.Failure().OrZero())
		e.abortGrouping()
	}
	for i := e.busy.Next(0); i >= 0; i = e.busy.Next(i + 1) {
		if call := &e.workers[i].Call; !call.Done() {
			e.stepWorker(env, cancel, i, out)
			tried := call.Result().Failure
			f.Join(&tried)
		}
	}
}

// Enter makes a worker's call the machine being stepped, so that the parent can use methods of [route.Call] that the
// engine does not wrap. [sm.Env.Leave] undoes it.
func (e *Engine[D]) Enter(env *sm.Env, i int) { env.Enter(e.hopWorkers + uint8(i)) }

// Next groups keys, assigns a batch to a free worker, and starts the worker's call. It returns the worker, or -1 if
// nothing can be done before the next event or the engine has failed.
func (e *Engine[D]) Next(env *sm.Env, now ports.Instant, r *Rules, out *sm.Effects) int {
	if e.Distributed() {
		return -1
	}
	e.group(env, now, r, out)
	i := e.busy.Free(env.Knobs)
	if e.failure.Failed() || len(e.queue) == 0 || i < 0 || r.Workers > 0 && i >= r.Workers ||
		r.Paced && e.busy.Len() >= e.pace.Limit() || !e.prioritizeLead(r) {
		return -1
	}
	if i == len(e.workers) {
		e.grow(Limit(env.Knobs))
	}
	w := &e.workers[i]
	e.fillBatch(r, &w.Batch)
	w.Data = *new(D) // a separate statement, so that it is cleared in place
	e.busy.Add(i)
	spec := &r.Call
	spec.By, spec.Key, spec.Region = route.ByRegion, w.Batch.Keys[0], w.Batch.Region
	if spec.Attributes.ResourceGroup != "" {
		spec.Bytes = max(r.size(&w.Batch), r.Pays)
	}
	// A write that may have been applied is repeated without admission, because a refusal would leave its outcome unknown.
	spec.Admitted = w.Batch.Doubt && spec.Verb.Proposes()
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

// Again resends the batch of a worker whose call has got a reply; see [route.Call.Again].
func (e *Engine[D]) Again(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	e.Enter(env, i)
	e.workers[i].Call.Again(env, now, out)
	env.Leave()
}

// Pause is like Again, but backs off first; see [route.Call.Pause].
func (e *Engine[D]) Pause(env *sm.Env, now ports.Instant, i int, kind backoff.Kind, ceiling time.Duration,
	out *sm.Effects) {
	e.Enter(env, i)
	e.workers[i].Call.Pause(env, now, kind, ceiling, out)
	env.Leave()
}

// Release frees a worker for another batch. The worker's fields stay valid until Next.
func (e *Engine[D]) Release(i int) { e.busy.Remove(i) }

// Regroup releases a worker and queues its keys for grouping by a region version newer than [Batch.Region].
func (e *Engine[D]) Regroup(i int) {
	b := e.workers[i].Batch
	b.Share, b.Doubt = math.MaxUint64, e.workers[i].Doubtful()
	e.stale = append(e.stale, b)
	e.Release(i)
}

// Doubtful reports whether a request with any of the worker's keys may have been applied.
func (w *Worker[D]) Doubtful() bool { return w.Batch.Doubt || w.Call.MayBeApplied() }

// group groups stale batches and queues the results, until it has to wait for a region lookup or no stale batch is
// left.
func (e *Engine[D]) group(env *sm.Env, now ports.Instant, r *Rules, out *sm.Effects) {
	for !e.failure.Failed() {
		if !e.isGrouping {
			if !e.needsGrouping {
				if len(e.stale) == 0 {
					return
				}
				pop(&e.stale, &e.grouping)
			}
			e.needsGrouping, e.isGrouping = false, true
			env.Enter(hopGroups)
			e.groups.Start(env, now, e.grouping.Keys, e.grouping.Region, r.Call.Deadline, out)
			env.Leave()
		}
		if !e.groups.Done() {
			return
		}
		if f := e.groups.Failure(); f.Failed() {
			e.failure = f
			e.abortGrouping()
			return
		}
		e.enqueue(r)
		e.grouping, e.isGrouping = Batch{}, false
	}
}

// abortGrouping returns the keys that are being grouped to the stale stack.
func (e *Engine[D]) abortGrouping() {
	e.stale = append(e.stale, e.grouping)
	e.grouping, e.isGrouping = Batch{}, false
}

// enqueue pushes the groups so that they are popped in the order that the rules demand.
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

// prioritizeLead moves the lead key's batch to the top of the queue, if the rules have a lead key. It reports whether a
// batch may be taken.
func (e *Engine[D]) prioritizeLead(r *Rules) bool {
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
	if n := r.Lead - b.From; n > 0 && (r.Leads == Alone || r.keysThatFit(b) <= n) {
		e.split(b, n)
	}
	return true
}

// fillBatch moves as many keys of one region as fit into a request from the queue to b.
func (e *Engine[D]) fillBatch(r *Rules, b *Batch) {
	pop(&e.queue, b)
	if n := r.keysThatFit(b); n < len(b.Keys) {
		e.split(b, n)
	}
}

// split keeps the first n keys in b and pushes the others onto the queue. b may itself be in the queue.
func (e *Engine[D]) split(b *Batch, n int) {
	rest := *b
	rest.narrow(n, len(b.Keys))
	b.narrow(0, n)
	e.queue = append(e.queue, rest)
}

// grow adds a worker, and reserves capacity for the queued batches, up to limit workers. Reallocating the workers is
// safe because no machine keeps a pointer into itself.
func (e *Engine[D]) grow(limit int) {
	n := len(e.workers)
	if n == cap(e.workers) {
		e.workers = slices.Grow(e.workers, min(max(len(e.queue), n), limit-n))
	}
	e.workers = e.workers[:n+1]
}

// pop moves a stack's last batch to b, and clears its slot so that the keys are not retained.
func pop(stack *[]Batch, b *Batch) {
	last := len(*stack) - 1
	*b = (*stack)[last]
	(*stack)[last] = Batch{}
	*stack = (*stack)[:last]
}
