package watch

import (
	"bytes"
	"time"

	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// lockWork resolves the locks that hold resolved timestamps back. A store never removes the lock of a dead client, and
// no reader may come for it. The locks of live transactions remain.
type lockWork struct {
	// queue has the ranges that wait for the resolver. The resolver works on the first one, if running is set.
	queue    []heldRange
	running  bool
	resolver lock.RangeResolver
	// maxTS is the highest start_ts that the running resolver looks for.
	maxTS ports.Timestamp
}

// heldRange is a run of adjacent spans whose resolved timestamps do not advance.
type heldRange struct {
	keys ports.KeyRange `fp:"shared"`
	// first is the index that the first span had when the range was queued.
	first int
	// resolved is the highest resolved timestamp of the spans. holder is the start_ts of their oldest prewrite, or their
	// lowest resolved timestamp if that is lower.
	resolved, holder ports.Timestamp
}

const (
	// heldTicks is how long a resolved timestamp may stand still before the watch looks for locks. It exceeds the default
	// TTL of a lock.
	heldTicks = 4
	// lockWorkers is the number of regions whose locks are resolved concurrently.
	lockWorkers = 4
	// youngLocks is the age below which locks are left alone, unless they hold a resolved timestamp.
	youngLocks = 2 * time.Second
)

// findHeldSpans queues the spans that are held, unless earlier ones still wait.
func (w *Watch) findHeldSpans() {
	if len(w.locks.queue) > 0 {
		return
	}
	for i, more := 0, true; more; i, more = w.spans.all[i].next, w.spans.all[i].next != 0 {
		s := &w.spans.all[i]
		if s.state != spanLive || s.held < heldTicks || s.silent >= probeTicks || s.resolved >= w.ceiling {
			continue
		}
		s.held = 0
		last := len(w.locks.queue) - 1
		if last < 0 || !bytes.Equal(w.locks.queue[last].keys.End, s.keys.Start) {
			w.locks.queue, last = append(w.locks.queue, heldRange{keys: s.keys, first: i, holder: noLimit}), last+1
		}
		r := &w.locks.queue[last]
		r.keys.End, r.resolved, r.holder = s.keys.End, max(r.resolved, s.resolved), min(r.holder, s.resolved)
		if !s.prewrites.empty() {
			r.holder = min(r.holder, s.prewrites.first().StartTS)
		}
	}
}

// startResolver starts to resolve the next held range.
func (w *Watch) startResolver(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for l := &w.locks; w.state == watchFollowing && !l.running && len(l.queue) > 0; {
		// A store rejects a timestamp that PD has not reached, so this one is not estimated.
		l.maxTS = max(l.queue[0].resolved, ts.Add(max(w.clock.TS, env.Clock.TS), -youngLocks))
		l.resolver.Init(lock.RangeSpec{
			Range: l.queue[0].keys, MaxTS: l.maxTS, Workers: lockWorkers, Patience: stepTimeout, Deadline: ports.Never,
			Attributes: w.spec.Attributes,
		})
		l.running = true
		w.stepResolver(env, &ports.Event{Kind: ports.EventStart, Now: now}, out)
	}
}

// stepResolver passes an event to the resolver. After a failure the range is still held, and is queued again.
func (w *Watch) stepResolver(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	l := &w.locks
	if !l.running {
		return
	}
	env.Enter(hopLocks)
	l.resolver.Step(env, ev, out)
	env.Leave()
	if !l.resolver.Done() {
		return
	}
	_, resolved, living := l.resolver.Count()
	switch f := *l.resolver.Failure(); {
	case f.Code == sm.FailCancelled:
	case f.Failed():
		w.notify(Notice{Kind: NoticeUnresolved, Holder: l.queue[0].holder, Failure: &f})
	case living > 0:
		w.notify(Notice{Kind: NoticeHeld, Holder: l.queue[0].holder})
	case resolved == 0:
		w.passRemovedLocks(&l.queue[0], l.maxTS, out)
	}
	*l = lockWork{queue: l.queue[1:]}
}

// passRemovedLocks registers the held spans of a range again, which has proved to have no lock up to maxTS.
//
// A store keeps tracking a lock that was removed without a write record, for as long as anyone watches its region
// (delegate.rs: sink_data). DeleteRange does that, and so does the rollback of a secondary whose start_ts equals a
// commit_ts of its key (txn/actions/check_txn_status.rs: make_rollback). The search has raised the store's max_ts like
// a read, so all commits up to maxTS are applied, and the next scan finds them.
func (w *Watch) passRemovedLocks(r *heldRange, maxTS ports.Timestamp, out *sm.Effects) {
	for i, more := r.first, true; more; i, more = w.spans.all[i].next, w.spans.all[i].next != 0 {
		s := &w.spans.all[i]
		searched := r.keys.Contains(s.keys.Start) &&
			(len(r.keys.End) == 0 || len(s.keys.End) > 0 && bytes.Compare(s.keys.End, r.keys.End) <= 0)
		if !searched {
			return // after a merge, spans that are still held are queued again
		}
		if s.state == spanLive && s.resolved <= r.resolved && s.resolved < maxTS {
			s.lockFree = maxTS
			w.deregister(i, out)
			w.spans.enqueue(i)
		}
	}
}

func (w *Watch) cancelResolver(env *sm.Env, now ports.Instant, out *sm.Effects) {
	w.stepResolver(env, &ports.Event{Kind: ports.EventCancel, Now: now}, out)
	w.locks.queue = nil
}
