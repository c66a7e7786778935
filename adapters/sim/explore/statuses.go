package explore

import (
	"time"

	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// statusCache is a client's transaction status cache (core/lock.Cache), at which the batches of a call claim the
// recovery of an async commit. Only configurations with claims have one. It is immutable, and responds immediately.
type statusCache struct {
	cache lock.Cache
	view  sm.TxnView
	// now is the cache's own time. It advances beyond the TTL of every claim when a waiting check repeats its claim.
	now ports.Instant
}

// stepStatusCache passes an event to the client's cache, if it has one, and queues the cache's responses.
func (t *transition) stepStatusCache(ev ports.Event) {
	if !t.x.config.claims {
		return
	}
	s := &statusCache{}
	if old := t.c.statuses; old != nil {
		old.cache.CloneInto(&s.cache)
		s.now = old.now
	}
	if ev.Kind == ports.EventTimer {
		s.now = s.now.Add(time.Hour)
	}
	var out sm.Effects
	ev.Now = s.now
	s.cache.Step(&sm.Env{Knobs: t.c.env.Knobs}, &ev, &out)
	s.view, t.c.statuses = s.cache.View(), s
	for _, e := range out.List {
		t.deliver(item{tok: e.Waiter.Tok, job: int(e.Waiter.Op)}, ports.Event{Kind: ports.EventTell})
	}
}

// claim passes a job's lookup to the client's cache, and reports whether it is one for that cache.
func (t *transition) claim(job int, ask ports.Ask) bool {
	if !t.x.config.claims || !new(lock.Cache).Answers(&ask) {
		return false
	}
	ask.Waiter.Op, t.claimTok = uint64(job), ask.Waiter.Tok
	t.stepStatusCache(ports.Event{Kind: ports.EventAsk, Ask: &ask})
	return true
}

func (s *statusCache) fingerprint(h *sm.Hash) {
	if s != nil {
		s.cache.Fingerprint(h)
		h.Instant(s.now)
	}
}
