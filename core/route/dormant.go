package route

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// An unreachable store is probed every Knobs.ProbeInterval only while calls want it. After steadyProbes failed probes
// it is dormant: each further one doubles the interval, dormantDoublings times at most. A call that could use a dormant
// store reports that, and the probes begin anew. A store that answers through a proxy does not become dormant.
const (
	steadyProbes     = 10
	dormantDoublings = 6
)

// storeWanted is the value of the fact.
type storeWanted struct{}

// wakeStores reports the dormant stores of the region. A call that goes straight to a leader on a healthy store needs
// no other store, and reports nothing. picked is the peer that is asked next, -1 if none is left.
func (c *Call) wakeStores(env *sm.Env, picked int, out *sm.Effects) {
	if picked == c.leading && len(c.tries) == 0 && c.replicas() == nil {
		if s := env.Stores.Store(c.region.Peers[picked].Store); s == nil || !s.Dormant {
			return
		}
	}
	for _, p := range c.region.Peers {
		if s := env.Stores.Store(p.Store); s != nil && s.Dormant {
			learn(ports.Fact{Kind: ports.FactValue, Store: p.Store, Value: &storeWanted{}}, out)
		}
	}
}

// dormancy is the state of the probe backoff of a store.
type dormancy struct {
	// probes counts the failed probes since a call has last wanted the store.
	probes uint8
	// due is when the next probe would be sent without the backoff.
	due ports.Instant
}

// scheduleProbe sets the timer for the probe after a failed one, whose interval began at last.
func (s *store) scheduleProbe(env *sm.Env, last ports.Instant, out *sm.Effects) {
	d := &s.dormancy
	if forwarded(s.entry) {
		d.probes = 0
	}
	d.probes = min(d.probes+1, steadyProbes+dormantDoublings)
	d.due = last.Add(env.Knobs.ProbeInterval)
	doublings := max(int(d.probes)-steadyProbes, 0)
	s.setDormant(doublings > 0)
	s.probeAt(env, last.Add(env.Knobs.ProbeInterval<<doublings), out)
}

func (s *store) probeAt(env *sm.Env, at ports.Instant, out *sm.Effects) {
	tok := env.Token()
	s.rest = tok.Gen
	out.Arm(tok, at, "")
}

// onWanted ends the backoff. After a long one PD is asked at once, too: the store may be back at another address.
func (s *store) onWanted(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !s.entry.Dormant {
		return
	}
	if s.dormancy.probes > steadyProbes+1 && s.query == 0 {
		s.resolve(env, now, out)
	}
	if s.rest != 0 {
		s.probeAt(env, max(now, s.dormancy.due), out)
	}
	s.endDormancy()
}

func (s *store) endDormancy() {
	s.dormancy = dormancy{}
	s.setDormant(false)
}

func (s *store) setDormant(dormant bool) {
	if s.entry.Dormant != dormant {
		e := *s.entry
		e.Dormant = dormant
		s.entry = &e
	}
}

func (d *dormancy) fingerprint(h *sm.Hash) {
	h.Uint(uint64(d.probes))
	h.Instant(d.due)
}
