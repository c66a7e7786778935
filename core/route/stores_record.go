package route

import (
	"slices"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// probesPerResolve is the number of failed probes after which a store's address is resolved again. The store may have
// restarted at another address.
const probesPerResolve = 5

// store is the store cache's record of one store.
type store struct {
	// entry appears in views while the store is resolved. It is replaced, never modified.
	entry *sm.Store `fp:"shared"`
	// resolved means that PD has returned the store's address, and nothing has disproved it since.
	resolved bool
	// query is the generation of the PD query in flight or, if inBackoff, of the timer before the next query.
	// queriedBefore means that PD has been queried before.
	query                    uint32
	inBackoff, queriedBefore bool
	retries                  backoff.Backoff
	// probe is the generation of the probe in flight, and probeTimer that of the timer before the next probe.
	probe, probeTimer uint32
	// nextProbe is the end of the interval that the last probe has used up.
	nextProbe ports.Instant
	// failures counts consecutive failed probes.
	failures     uint32
	probeBackoff probeBackoff
	silence      silence
	stall        stall
	proxy        proxySearch
}

// usable reports whether PD's store metadata has an address or marks a tombstone.
func usable(meta *ports.Store) bool { return meta.Address != "" || meta.State == ports.StoreTombstone }

func (s *store) endpoint() ports.Endpoint {
	return ports.Endpoint{Store: s.entry.ID, Address: s.entry.Address}
}

// resolve queries PD for the store's address. Every query after the first demands a response from the PD leader.
func (s *store) resolve(env *sm.Env, now ports.Instant, out *sm.Effects) {
	tok := env.Token()
	q := &ports.Query{Kind: ports.QueryStore, Store: s.entry.ID, Fresh: s.queriedBefore || s.resolved}
	s.query, s.inBackoff, s.queriedBefore = tok.Gen, false, true
	out.Query(tok, q, now.Add(env.Knobs.PDTimeout))
}

// backOff arms the timer for the next PD query.
func (s *store) backOff(env *sm.Env, now ports.Instant, out *sm.Effects) {
	tok := env.Token()
	s.query, s.inBackoff = tok.Gen, true
	out.Arm(tok, now.Add(s.retries.Next(backoff.PDRPC, &env.Rand, 0)), backoff.PDRPC.String())
}

// queryGen returns the generation of the query to PD that is in flight, 0 if there is none.
func (s *store) queryGen() uint32 {
	if s.inBackoff {
		return 0
	}
	return s.query
}

// backoffGen returns the generation of the timer before the next query, 0 if there is none.
func (s *store) backoffGen() uint32 {
	if !s.inBackoff {
		return 0
	}
	return s.query
}

// onMeta records the store's metadata from PD. A store that was unhealthy, at this address or another, is probed before
// it is used again.
func (s *store) onMeta(env *sm.Env, now ports.Instant, meta *ports.Store, out *sm.Effects) {
	s.query = 0
	s.retries.Reset(backoff.PDRPC)
	old, first := s.entry, !s.resolved
	moved := old.Address != "" && old.Address != meta.Address
	s.resolved = true
	if !first && !moved && old.State == meta.State && old.Version == meta.Version &&
		slices.Equal(old.Labels, meta.Labels) {
		return
	}
	e := *old
	e.Store = *meta
	if moved || old.Address != "" && meta.State == ports.StoreTombstone {
		out.Forget(s.endpoint())
	}
	if meta.State == ports.StoreTombstone {
		e.FailEpoch++
		s.entry = &e
		s.stopProbing()
		return
	}
	s.entry = &e
	if moved {
		s.resetProbeBackoff()
	}
	if e.Liveness != sm.Reachable && (moved || s.probe == 0 && s.probeTimer == 0) {
		s.setLiveness(sm.Suspect)
		s.dropProxy()
		s.sendProbe(env, now, out)
	}
}

// onUnknown marks a store that PD does not know as unresolved; it is resolved again when a call needs it. The result
// reports whether the view changes.
func (s *store) onUnknown(out *sm.Effects) bool {
	shown := s.resolved
	s.query, s.resolved = 0, false
	if shown {
		out.Forget(s.endpoint())
		s.stopProbing()
	}
	return shown
}

// onFailed handles a failed request: it probes the store and resolves its address again. A request sent before the
// store was last found unreachable is ignored.
//
// Each probe takes a new connection, and an overloaded store lets many requests time out. So a store gets one probe per
// Knobs.ProbeInterval, and stays in use in between. Any failure other than a timeout may take the next interval's probe
// early, so that a store that dies just after a probe is found at once.
func (s *store) onFailed(env *sm.Env, now ports.Instant, f *ports.Fact, out *sm.Effects) {
	if !s.isCurrentEpoch(f.FailEpoch) || s.entry.Liveness != sm.Reachable {
		return
	}
	switch {
	case s.nextProbe <= now, !f.TimedOut && s.nextProbe <= now.Add(env.Knobs.ProbeInterval):
		s.sendProbe(env, now, out)
	case s.probe == 0:
		return
	}
	s.setLiveness(sm.Suspect)
	s.failures = 0
	if s.query == 0 {
		s.resolve(env, now, out)
	}
}

// onAlive marks a store that has responded as reachable.
func (s *store) onAlive() {
	if s.entry.Liveness != sm.Reachable {
		s.setLiveness(sm.Reachable)
	}
	s.stopProbing()
}

// onMismatch drops an address at which another store is listening. It reports whether the view changes.
func (s *store) onMismatch(env *sm.Env, now ports.Instant, epoch uint32, out *sm.Effects) bool {
	if !s.isCurrentEpoch(epoch) {
		return false
	}
	out.Forget(s.endpoint())
	e := *s.entry
	e.FailEpoch++
	e.Liveness = sm.Reachable
	s.entry, s.stall = &e, stall{}
	s.stopProbing()
	s.resolved, s.queriedBefore = false, true
	if s.query == 0 {
		s.resolve(env, now, out)
	}
	return true
}

// onUnreachable handles a failed probe and schedules the next. It increments the fail epoch once per outage. After a
// timeout the interval is measured from the start of the failed probe, so that a frozen store has a probe waiting when
// it resumes.
func (s *store) onUnreachable(env *sm.Env, now ports.Instant, cause ports.CauseKind, out *sm.Effects) {
	if s.entry.Liveness != sm.Unreachable {
		e := *s.entry
		e.FailEpoch++
		e.Liveness = sm.Unreachable
		s.entry, s.stall = &e, stall{}
	}
	s.probe = 0
	s.failures++
	if cause == ports.CauseTimeout {
		now = now.Add(-min(env.Knobs.ProbeTimeout, env.Knobs.ProbeInterval))
	}
	s.scheduleProbe(env, now, out)
}

// probeAgain sends the next probe. After every probesPerResolve failures it also resolves the store's address again.
func (s *store) probeAgain(env *sm.Env, now ports.Instant, out *sm.Effects) {
	s.probeTimer = 0
	s.sendProbe(env, now, out)
	if s.failures%probesPerResolve == 0 && s.query == 0 && !isForwarded(s.entry) {
		s.resolve(env, now, out)
	}
}

// sendProbe sends a probe and abandons any probe in flight.
func (s *store) sendProbe(env *sm.Env, now ports.Instant, out *sm.Effects) {
	tok := env.Token()
	s.probe, s.probeTimer = tok.Gen, 0
	if s.entry.Liveness != sm.Reachable {
		s.nextProbe = now // a probe that was taken early does not count beyond an outage
	}
	s.nextProbe = max(s.nextProbe, now).Add(env.Knobs.ProbeInterval)
	out.Probe(tok, s.endpoint(), now.Add(env.Knobs.ProbeTimeout))
}

// stopProbing resets the probe state and drops the proxy.
func (s *store) stopProbing() {
	s.probe, s.probeTimer, s.failures, s.proxy.searches = 0, 0, 0, 0
	s.resetProbeBackoff()
	s.dropProxy()
}

func (s *store) setLiveness(l sm.Liveness) {
	e := *s.entry
	e.Liveness = l
	s.entry = &e
}

func (s *store) fingerprint(h *sm.Hash) {
	s.entry.Fingerprint(h)
	h.Bool(s.resolved)
	h.Gen(s.query)
	h.Bool(s.inBackoff)
	h.Bool(s.queriedBefore)
	s.retries.Fingerprint(h)
	h.Gen(s.probe)
	h.Gen(s.probeTimer)
	h.Instant(s.nextProbe)
	h.Uint(uint64(s.failures))
	s.probeBackoff.fingerprint(h)
	s.silence.fingerprint(h)
	s.stall.fingerprint(h)
	s.proxy.fingerprint(h)
}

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

// probeBackoff is the backoff state of a store's probes.
type probeBackoff struct {
	// probes counts the consecutive failed probes, up to steadyProbes+dormantDoublings. It restarts when the store
	// moves, or a call needs it while it is dormant. It stays at 1 while requests to the store are forwarded.
	probes uint8
	// due is when the next probe would be sent without the backoff.
	due ports.Instant
}

// scheduleProbe arms the timer for the next probe after a failed one. The interval is measured from lastProbeAt.
func (s *store) scheduleProbe(env *sm.Env, lastProbeAt ports.Instant, out *sm.Effects) {
	d := &s.probeBackoff
	if isForwarded(s.entry) {
		d.probes = 0
	}
	d.probes = min(d.probes+1, steadyProbes+dormantDoublings)
	d.due = lastProbeAt.Add(env.Knobs.ProbeInterval)
	doublings := max(int(d.probes)-steadyProbes, 0)
	s.setDormant(doublings > 0)
	s.probeAt(env, lastProbeAt.Add(env.Knobs.ProbeInterval<<doublings), out)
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
