package route

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// storeLookups holds the store cache's pending lookups, oldest first. Each is answered by its deadline.
type storeLookups struct {
	list  []ports.Ask
	timer deadlineTimer
}

// add registers a copy of a lookup.
func (w *storeLookups) add(env *sm.Env, ask *ports.Ask, out *sm.Effects) {
	w.list = append(w.list, copyAsk(ask))
	w.timer.arm(env, ask.Deadline, out)
}

// onTimer fails the lookups whose deadline has passed. It returns false if ev is not from the deadline timer.
func (w *storeLookups) onTimer(env *sm.Env, ev *ports.Event, out *sm.Effects) bool {
	if !w.timer.fired(ev) {
		return false
	}
	next := ports.Never
	kept := w.list[:0]
	for _, ask := range w.list {
		if ask.Deadline <= ev.Now {
			out.Tell(ask.Waiter, ports.Cause{Kind: ports.CauseTimeout})
			continue
		}
		next = min(next, ask.Deadline)
		kept = append(kept, ask)
	}
	w.truncate(len(kept))
	if len(kept) > 0 {
		w.timer.arm(env, next, out)
	}
	return true
}

// truncate keeps the first n lookups.
func (w *storeLookups) truncate(n int) {
	clear(w.list[n:])
	w.list = w.list[:n]
}

func (w *storeLookups) cloneInto(dst *storeLookups) {
	list := dst.list[:0]
	for i := range w.list {
		list = append(list, copyAsk(&w.list[i]))
	}
	*dst = *w
	dst.list = list
}

func (w *storeLookups) fingerprint(h *sm.Hash) {
	h.Int(len(w.list))
	for i := range w.list {
		h.Ask(&w.list[i])
	}
	w.timer.fingerprint(h)
}
