package route

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// sleepers are the calls that pause while a store does not answer. They are woken when it does. A call whose pause ends
// before that says nothing: its place is taken back when the list has doubled since the last time.
type sleepers struct {
	list []sleeper
	// room is the length from which on the list is looked through.
	room int
}

// sleeper is a call that pauses until an instant.
type sleeper struct {
	store  ports.StoreID
	waiter ports.Waiter
	until  ports.Instant
}

// shortList is the length of a list of sleepers that is never looked through.
const shortList = 64

func (s *sleepers) add(now ports.Instant, ask *ports.Ask) {
	if len(s.list) >= max(s.room, shortList) {
		s.drop(func(c *sleeper) bool { return c.until <= now })
		s.room = 2 * len(s.list)
	}
	s.list = append(s.list, sleeper{store: ask.Store, waiter: ask.Waiter, until: ask.Deadline})
}

// wake tells the calls that wait for a store that it answers.
func (s *sleepers) wake(id ports.StoreID, now ports.Instant, out *sm.Effects) {
	s.drop(func(c *sleeper) bool {
		if c.store == id && c.until > now {
			out.Tell(c.waiter, ports.Cause{})
		}
		return c.store == id
	})
}

// drop removes the calls for which gone returns true. The others keep their order.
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
	h.Int(s.room)
}

// listen lets the store table end the call's pause when the presumed leader's store answers again, if the pause is
// worth the question. A call that was woken and not served makes its next pause in full: a store may answer probes and
// nothing else.
func (c *Call) listen(env *sm.Env, now ports.Instant, tok ports.Tok, until ports.Instant, out *sm.Effects) {
	c.listening = false
	if c.woken || c.region == nil || until.Sub(now) <= betweenPeers {
		c.woken = false
		return
	}
	id := c.region.Peers[c.leading].Store
	switch standingOf(env.Stores.Store(id)) {
	case doubtful, unreachable:
		c.listening = true
		out.Ask(tok, &ports.Ask{
			Kind: ports.AskStoreBack, Store: id, Waiter: ports.Waiter{Tok: tok}, Deadline: until,
		})
	case unresolved, reachable, removed:
	}
}

// onWoken goes on as after a pause. That the leader did not serve before says nothing any more.
func (c *Call) onWoken(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.woken, c.pausedSinceSend = true, true
	c.try(c.leading).failed = false
	c.route(env, now, out)
}
