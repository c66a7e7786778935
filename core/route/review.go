package route

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// refreshInterval is how often reads that select replicas by label or role make the caches query PD: for all stores,
// and for each region that lacks a healthy matching replica. The refresh is needed because no request fails when a
// region gains a replica or a store's labels change, and entries in use do not expire.
const refreshInterval = time.Minute

// labelsUsed is the fact that a read selected replicas by label. replicaMissed is the fact that a region has no healthy
// replica that matches a read's policy.
type (
	labelsUsed    struct{}
	replicaMissed struct{}
)

// requestRefresh reports the facts that make the caches refresh labels and replicas, if a refresh is due. It runs after
// store s has served a read with a replica policy.
func (c *Call) requestRefresh(env *sm.Env, now ports.Instant, s *sm.Store, out *sm.Effects) {
	r := c.replicas()
	if len(r.Labels) > 0 && s != nil && now >= s.Reviewed.Add(refreshInterval) {
		reportFact(ports.Fact{Kind: ports.FactValue, Store: s.ID, Value: &labelsUsed{}}, out)
	}
	if now >= doubtOf(c.region).Review && !c.hasWantedReplica(env, now, r) {
		reportFact(ports.Fact{
			Kind: ports.FactValue, Region: c.region.RegionVersion, Key: c.region.Range.Start, Value: &replicaMissed{},
		}, out)
	}
}

// hasWantedReplica reports whether the region has a replica that matches the read's policy and is not known to be
// failing. A failing replica does not count, because PD will replace it.
func (c *Call) hasWantedReplica(env *sm.Env, now ports.Instant, r *ports.Replicas) bool {
	for i := range c.region.Peers {
		p := &c.region.Peers[i]
		s := env.Stores.Store(p.Store)
		if !holdsRows(p, s) || !hasLabels(s, r.Labels) || !policySelects(r.Policy, p, i == c.leader) {
			continue
		}
		switch status := statusOf(s); {
		case i == c.target:
			return true
		case status != reachable && status != unresolved, c.isDown(i), isDegraded(s, now), silent(c.region, i, now):
		default:
			return true
		}
	}
	return false
}

// updateDownPeers removes the peers that PD no longer reports as down from an entry's down list. Such a change does not
// affect the epoch.
func (t *RegionTable) updateDownPeers(reported *ports.Region) {
	at, old := t.entry(&ports.Fact{Region: reported.RegionVersion, Key: reported.Range.Start})
	up := func(id ports.PeerID) bool { return !slices.Contains(reported.Down, id) }
	// PD knows the down peers only from a region heartbeat, which also names the leader.
	if old == nil || reported.Leader == 0 || !slices.ContainsFunc(old.Down, up) {
		return
	}
	r := *old
	r.Down = slices.DeleteFunc(slices.Clone(old.Down), up)
	t.index.replace(at, &r)
	t.changed = true
}

// onReplicaMissed reloads a region that has lacked a matching replica for refreshInterval.
func (t *RegionTable) onReplicaMissed(env *sm.Env, now ports.Instant, f *ports.Fact, out *sm.Effects) {
	at, old := t.entry(f)
	if old == nil || now < doubtOf(old).Review {
		return
	}
	r, d := *old, doubtOf(old)
	if d.Review != 0 && !t.reload(env, now, old, out) {
		return // too many loads are in flight; the next read reports the fact again
	}
	d.Review, r.Doubt = now.Add(refreshInterval), &d
	t.index.replace(at, &r)
	t.changed = true
}

// onLabelsUsed makes the next sweep fetch the store list from PD, at most once per refreshInterval.
func (t *StoreTable) onLabelsUsed(now ports.Instant, s *store) {
	if now < s.entry.Reviewed.Add(refreshInterval) {
		return
	}
	t.listing.due = true
	for i := range t.stores {
		e := *t.stores[i].entry
		e.Reviewed = now
		t.stores[i].entry = &e
	}
}
