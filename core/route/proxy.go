package route

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// With Knobs.Forwarding the store table looks for a proxy for each store that probes do not reach:
//
//	              a direct probe fails              a probe through a store is answered
//	no proxy ──────────────────────────▶ searching ─────────────────────────────────────▶ proxy
//	    ▲                                  │   ▲                                            │
//	    ├────────── none is answered ──────┘   └── a request or a probe through it fails ───┤
//	    └────────────────────────── the store answers directly, or moves ───────────────────┘
//
// Calls treat a store with a proxy as reachable, and never look for one themselves. A write that is forwarded to a dead
// store counts as possibly applied, and waits while the region elects; so only probes try a new path.
const (
	// proxyProbes is the number of stores that one search tries. The first that brings an answer is taken.
	proxyProbes = 3
	// After eagerSearches searches without a result the store is probably down, and only one of searchPeriod failed
	// direct probes is followed by a search.
	eagerSearches = 8
	searchPeriod  = 5
)

// proxySearch has the probes of one store that go through others.
type proxySearch struct {
	probes [proxyProbes]proxyProbe
	// next is the position in the table at which the next search begins; 0 before the first one.
	next int
	// searches counts those since the last answer.
	searches uint32
	// trusted is the instant until which calls that were not served cause no direct probe.
	trusted ports.Instant
}

// proxyProbe is a probe through a store; gen is 0 if it is not under way.
type proxyProbe struct {
	gen uint32
	via ports.Endpoint
}

// forwarded reports whether requests go to a store through another one.
func forwarded(s *sm.Store) bool { return s.Via.Store != 0 }

// onUnserved probes a store whose peer has not served a call; the store stays in use meanwhile. Callers with short
// deadlines leave before the network gives a store up, so that nothing else would begin the search for them.
func (s *store) onUnserved(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if env.Knobs.Forwarding && s.entry.Liveness == sm.Reachable && s.probe == 0 && now >= s.proxy.trusted {
		s.proxy.trusted = now.Add(env.Knobs.ProbeInterval)
		s.sendProbe(env, now, out)
	}
}

// checkProxy probes the proxy of a store whose direct probe has failed, or looks for one. A store that has refused the
// probe would refuse forwarded requests, too.
func (t *StoreTable) checkProxy(env *sm.Env, now ports.Instant, s *store, cause ports.CauseKind, out *sm.Effects) {
	switch p := &s.proxy; {
	case !env.Knobs.Forwarding:
	case cause != ports.CauseTimeout && cause != ports.CauseConnection && cause != ports.CauseHung:
		s.dropProxy()
	case p.probes != [proxyProbes]proxyProbe{}:
	case forwarded(s.entry):
		p.probes[0] = s.probeVia(env, now, s.entry.Via, out)
	case p.searches < eagerSearches || s.failures%searchPeriod == 0:
		t.searchProxy(env, now, s, out)
	}
}

// searchProxy gives up the proxy of a store, and probes the store through the next few others that are well. The first
// search begins anywhere, so that not all clients choose the same proxy.
func (t *StoreTable) searchProxy(env *sm.Env, now ports.Instant, s *store, out *sm.Effects) {
	s.dropProxy()
	p := &s.proxy
	if p.searches++; p.next == 0 {
		p.next = int(env.Rand.Below(uint64(len(t.stores))))
	}
	for sent, left := 0, len(t.stores); sent < proxyProbes && left > 0; left-- {
		at := p.next % len(t.stores)
		p.next = at + 1
		if other := &t.stores[at]; other.canForward() {
			p.probes[sent] = s.probeVia(env, now, other.endpoint(), out)
			sent++
		}
	}
}

// canForward reports whether the store may be the proxy of another one.
func (s *store) canForward() bool {
	e := s.entry
	return s.resolved && standingOf(e) == reachable && !forwarded(e) && !slices.ContainsFunc(e.Labels, Columnar)
}

func (s *store) probeVia(env *sm.Env, now ports.Instant, via ports.Endpoint, out *sm.Effects) proxyProbe {
	tok := env.Token()
	out.ProbeVia(tok, s.endpoint(), via, now.Add(env.Knobs.ProbeTimeout))
	return proxyProbe{gen: tok.Gen, via: via}
}

// onProbedVia takes the result of a probe through another store, if one is awaited.
func (t *StoreTable) onProbedVia(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	for i := range t.stores {
		s := &t.stores[i]
		for j, p := range s.proxy.probes {
			if p.gen == 0 || p.gen != ev.Tok.Gen {
				continue
			}
			before := s.entry
			s.proxy.probes[j] = proxyProbe{}
			if ev.Cause.Kind == ports.CauseNone {
				s.setProxy(p.via)
				s.proxy.searches = 0
				t.wake(ev.Now, s, out)
			} else {
				t.onProxyFailed(env, ev.Now, s, p.via.Store, out)
			}
			t.changed = t.changed || s.entry != before
			return
		}
	}
}

// onProxyFailed looks for another proxy, unless the one that has failed is not in use.
func (t *StoreTable) onProxyFailed(env *sm.Env, now ports.Instant, s *store, via ports.StoreID, out *sm.Effects) {
	if via == s.entry.Via.Store {
		t.searchProxy(env, now, s, out)
	}
}

// setProxy changes the proxy. Probes through other stores that are under way are forgotten.
func (s *store) setProxy(via ports.Endpoint) {
	clear(s.proxy.probes[:])
	if s.entry.Via != via {
		e := *s.entry
		e.Via = via
		s.entry = &e
	}
}

func (s *store) dropProxy() { s.setProxy(ports.Endpoint{}) }

func (p *proxySearch) fingerprint(h *sm.Hash) {
	for _, probe := range p.probes {
		h.Gen(probe.gen)
		h.Endpoint(probe.via)
	}
	h.Int(p.next)
	h.Instant(p.trusted)
	h.Uint(uint64(p.searches))
}
