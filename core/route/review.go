package route

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// No request fails when a region gets another replica, or a store other labels, and entries that are in use do not
// expire. So reads that choose replicas by label or role let the tables ask PD once in reviewInterval: for all stores,
// and for each region that has no such replica in working order.
const reviewInterval = time.Minute

// labelsUsed and replicaMissed are the values of these facts.
type (
	labelsUsed    struct{}
	replicaMissed struct{}
)

// review reports what is due for a question to PD, after the store s has served a read that replicas
// may serve.
func (c *Call) review(env *sm.Env, now ports.Instant, s *sm.Store, out *sm.Effects) {
	r := c.replicas()
	if len(r.Labels) > 0 && s != nil && now >= s.Reviewed.Add(reviewInterval) {
		learn(ports.Fact{Kind: ports.FactValue, Store: s.ID, Value: &labelsUsed{}}, out)
	}
	if now >= doubtOf(c.region).Review && !c.hasWantedReplica(env, now, r) {
		learn(ports.Fact{
			Kind: ports.FactValue, Region: c.region.RegionVersion, Key: c.region.Range.Start, Value: &replicaMissed{},
		}, out)
	}
}

// hasWantedReplica reports whether the region has a replica that suits the read, and that is not known to fail: PD
// replaces one that does.
func (c *Call) hasWantedReplica(env *sm.Env, now ports.Instant, r *ports.Replicas) bool {
	for i := range c.region.Peers {
		p := &c.region.Peers[i]
		s := env.Stores.Store(p.Store)
		if !holdsRows(p, s) || !near(s, r.Labels) || !names(r.Policy, p, i == c.leading) {
			continue
		}
		switch at := standingOf(s); {
		case i == c.target:
			return true
		case at != reachable && at != unresolved, c.isDown(i), hindered(s, now), silent(c.region, i, now):
		default:
			return true
		}
	}
	return false
}

// dropDown takes over which peers of an entry PD no longer reports as down. That changes no epoch.
func (t *RegionTable) dropDown(reported *ports.Region) {
	at, old := t.entry(&ports.Fact{Region: reported.RegionVersion, Key: reported.Range.Start})
	up := func(id ports.PeerID) bool { return !slices.Contains(reported.Down, id) }
	// Only a heartbeat has the down peers, and it also names the leader.
	if old == nil || reported.Leader == 0 || !slices.ContainsFunc(old.Down, up) {
		return
	}
	r := *old
	r.Down = slices.DeleteFunc(slices.Clone(old.Down), up)
	t.index.replace(at, &r)
	t.changed = true
}

// onReplicaMissed asks PD about a region that has lacked a wanted replica for reviewInterval.
func (t *RegionTable) onReplicaMissed(env *sm.Env, now ports.Instant, f *ports.Fact, out *sm.Effects) {
	at, old := t.entry(f)
	if old == nil || now < doubtOf(old).Review {
		return
	}
	r, d := *old, doubtOf(old)
	if d.Review != 0 && !t.reload(env, now, old, out) {
		return // too many questions are under way: the next read reports it again
	}
	d.Review, r.Doubt = now.Add(reviewInterval), &d
	t.index.replace(at, &r)
	t.changed = true
}

// onLabelsUsed lets the next sweep ask PD for all stores.
func (t *StoreTable) onLabelsUsed(now ports.Instant, s *store) {
	if now < s.entry.Reviewed.Add(reviewInterval) {
		return
	}
	t.survey.due = true
	for i := range t.stores {
		e := *t.stores[i].entry
		e.Reviewed = now
		t.stores[i].entry = &e
	}
}
