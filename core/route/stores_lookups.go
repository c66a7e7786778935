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

// sleepers are the calls that are backing off while a store is unreachable. They are woken when the store responds. A
// call whose backoff ends first does not unregister; expired entries are removed each time the list has doubled.
type sleepers struct {
	list []sleeper
	// pruneAt is the list length at which expired entries are next removed.
	pruneAt int
}

// sleeper is a call that is backing off until the given instant, or until the store responds.
type sleeper struct {
	store  ports.StoreID
	waiter ports.Waiter
	until  ports.Instant
}

// minPruneLength is the list length below which expired sleepers are not removed.
const minPruneLength = 64

func (s *sleepers) add(now ports.Instant, ask *ports.Ask) {
	if len(s.list) >= max(s.pruneAt, minPruneLength) {
		s.drop(func(c *sleeper) bool { return c.until <= now })
		s.pruneAt = 2 * len(s.list)
	}
	s.list = append(s.list, sleeper{store: ask.Store, waiter: ask.Waiter, until: ask.Deadline})
}

// wake notifies the calls that are waiting for a store that it is reachable again.
func (s *sleepers) wake(id ports.StoreID, now ports.Instant, out *sm.Effects) {
	s.drop(func(c *sleeper) bool {
		if c.store == id && c.until > now {
			out.Tell(c.waiter, ports.Cause{})
		}
		return c.store == id
	})
}

// drop removes the sleepers for which gone returns true, preserving the order of the others.
func (s *sleepers) drop(gone func(*sleeper) bool) {
	kept := s.list[:0]
	for i := range s.list {
		if !gone(&s.list[i]) {
			kept = append(kept, s.list[i])
		}
	}
	clear(s.list[len(kept):])
	s.list = kept
}

func (s *sleepers) cloneInto(dst *sleepers) {
	list := append(dst.list[:0], s.list...)
	*dst = *s
	dst.list = list
}

func (s *sleepers) fingerprint(h *sm.Hash) {
	h.Int(len(s.list))
	for i := range s.list {
		c := &s.list[i]
		h.Ask(&ports.Ask{Kind: ports.AskStoreBack, Store: c.store, Waiter: c.waiter, Deadline: c.until})
	}
	h.Int(s.pruneAt)
}
