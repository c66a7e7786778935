package route

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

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

// requestWakeup asks the store cache to end the call's backoff when the presumed leader's store responds again. Short
// backoffs are not worth the request. A call that was woken but not served waits out its next backoff, because a store
// may respond to probes and nothing else.
func (c *Call) requestWakeup(env *sm.Env, now ports.Instant, tok ports.Tok, until ports.Instant, out *sm.Effects) {
	c.wakeable = false
	if c.wokenEarly || c.region == nil || until.Sub(now) <= maxPeerBackoff {
		c.wokenEarly = false
		return
	}
	id := c.region.Peers[c.leader].Store
	switch statusOf(env.Stores.Store(id)) {
	case suspected, unreachable:
		c.wakeable = true
		out.Ask(tok, &ports.Ask{
			Kind: ports.AskStoreBack, Store: id, Waiter: ports.Waiter{Tok: tok}, Deadline: until,
		})
	case unresolved, reachable, removed:
	}
}

// onWoken resumes the call as if its backoff had ended. The leader's earlier failure no longer counts.
func (c *Call) onWoken(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.wokenEarly, c.backedOff = true, true
	c.editState(c.leader).failed = false
	c.route(env, now, out)
}
