package route

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// An unreachable store is probed every Knobs.ProbeInterval only while calls need it. After steadyProbes failed probes
// the store is dormant: each further failure doubles the interval, at most dormantDoublings times. A call that could
// use a dormant store reports it, which resets the interval. A store that responds through a proxy does not become
// dormant.
const (
	steadyProbes     = 10
	dormantDoublings = 6
)

// storeWanted is the fact that a call could use a dormant store.
type storeWanted struct{}

// reportDormantStores reports that the region's dormant stores are needed. A call that goes straight to a leader on a
// healthy store needs no other store and reports nothing. picked is the next peer to try, or -1 if none is left.
func (c *Call) reportDormantStores(env *sm.Env, picked int, out *sm.Effects) {
	if picked == c.leader && len(c.peerStates) == 0 && c.replicas() == nil {
		if s := env.Stores.Store(c.region.Peers[picked].Store); s == nil || !s.Dormant {
			return
		}
	}
	for _, p := range c.region.Peers {
		if s := env.Stores.Store(p.Store); s != nil && s.Dormant {
			reportFact(ports.Fact{Kind: ports.FactValue, Store: p.Store, Value: &storeWanted{}}, out)
		}
	}
}

// probeBackoff is the backoff state of a store's probes.
type probeBackoff struct {
	// probes counts the failed probes since a call last needed the store.
	probes uint8
	// due is when the next probe would be sent without the backoff.
	due ports.Instant
}

// scheduleProbe arms the timer for the next probe after a failed one. The interval is measured from last.
func (s *store) scheduleProbe(env *sm.Env, last ports.Instant, out *sm.Effects) {
	d := &s.probeBackoff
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
	s.probeTimer = tok.Gen
	out.Arm(tok, at, "")
}

// onWanted ends the probe backoff. After a long backoff it also queries PD, because the store may be back at another
// address.
func (s *store) onWanted(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !s.entry.Dormant {
		return
	}
	if s.probeBackoff.probes > steadyProbes+1 && s.query == 0 {
		s.resolve(env, now, out)
	}
	if s.probeTimer != 0 {
		s.probeAt(env, max(now, s.probeBackoff.due), out)
	}
	s.resetProbeBackoff()
}

func (s *store) resetProbeBackoff() {
	s.probeBackoff = probeBackoff{}
	s.setDormant(false)
}

func (s *store) setDormant(dormant bool) {
	if s.entry.Dormant != dormant {
		e := *s.entry
		e.Dormant = dormant
		s.entry = &e
	}
}

func (d *probeBackoff) fingerprint(h *sm.Hash) {
	h.Uint(uint64(d.probes))
	h.Instant(d.due)
}
