package route

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// With Knobs.Forwarding, the store cache searches for a proxy for each store that probes do not reach:
//
//	              a direct probe fails              a probe through a store is answered
//	no proxy ──────────────────────────▶ searching ─────────────────────────────────────▶ proxy
//	    ▲                                  │   ▲                                            │
//	    ├────────── none is answered ──────┘   └── a request or a probe through it fails ───┤
//	    └────────────────────────── the store answers directly, or moves ───────────────────┘
//
// Calls treat a store with a proxy as reachable, and never search for a proxy themselves. Only probes try a new path,
// because a write forwarded to a dead store counts as possibly applied and is delayed during the election.
const (
	// proxyProbes is the number of candidate proxies that one search probes. The first to succeed is used.
	proxyProbes = 3
	// After eagerSearches unsuccessful searches the store is probably down. From then on, only one in searchPeriod failed
	// direct probes starts a search.
	eagerSearches = 8
	searchPeriod  = 5
)

// proxySearch is the state of the search for one store's proxy.
type proxySearch struct {
	probes [proxyProbes]proxyProbe
	// next is the index in the store cache at which the next search starts, 0 before the first search.
	next int
	// searches counts the searches since the store last responded.
	searches uint32
}

// proxyProbe is a probe through a candidate proxy. gen is 0 if the probe is not in flight.
type proxyProbe struct {
	gen uint32
	via ports.Endpoint
}

// isForwarded reports whether requests to a store go through a proxy.
func isForwarded(s *sm.Store) bool { return s.Via.Store != 0 }

// onUnserved probes a store whose peer failed to serve a call; the store stays in use meanwhile. Calls with short
// deadlines end before the network declares a store hung, so nothing else would start a proxy search for them.
func (s *store) onUnserved(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if env.Knobs.Forwarding && s.entry.Liveness == sm.Reachable && s.probe == 0 && now >= s.nextProbe {
		s.sendProbe(env, now, out)
	}
}

// checkProxy runs after a failed direct probe. It probes the store's proxy, or searches for a proxy. A store that
// rejected the probe gets no proxy, because that store would reject forwarded requests too.
func (t *StoreTable) checkProxy(env *sm.Env, now ports.Instant, s *store, cause ports.CauseKind, out *sm.Effects) {
	switch p := &s.proxy; {
	case !env.Knobs.Forwarding:
	case cause != ports.CauseTimeout && cause != ports.CauseConnection && cause != ports.CauseHung:
		s.dropProxy()
	case p.probes != [proxyProbes]proxyProbe{}:
	case isForwarded(s.entry):
		p.probes[0] = s.probeVia(env, now, s.entry.Via, out)
	case p.searches < eagerSearches || s.failures%searchPeriod == 0:
		t.searchProxy(env, now, s, out)
	}
}

// searchProxy drops a store's proxy and probes the store through the next few healthy stores. The first search starts
// at a random store, so that not all clients choose the same proxy.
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

// canForward reports whether the store may be the proxy of another store.
func (s *store) canForward() bool {
	e := s.entry
	return s.resolved && statusOf(e) == reachable && !isForwarded(e) && !slices.ContainsFunc(e.Labels, Columnar)
}

func (s *store) probeVia(env *sm.Env, now ports.Instant, via ports.Endpoint, out *sm.Effects) proxyProbe {
	tok := env.Token()
	out.ProbeVia(tok, s.endpoint(), via, now.Add(env.Knobs.ProbeTimeout))
	return proxyProbe{gen: tok.Gen, via: via}
}

// onProbedVia handles the result of a probe through a proxy. It ignores probes that are no longer awaited.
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

// onProxyFailed searches for another proxy if the failed proxy is the proxy in use.
func (t *StoreTable) onProxyFailed(env *sm.Env, now ports.Instant, s *store, via ports.StoreID, out *sm.Effects) {
	if via == s.entry.Via.Store {
		t.searchProxy(env, now, s, out)
	}
}

// setProxy changes the store's proxy and abandons the proxy probes in flight.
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
	h.Uint(uint64(p.searches))
}
