package route

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// ForgetRegions is the value of a [ports.AskValue] that drops entries from the region cache. The cache answers once its
// view lacks them. An entry stays if a split or a merge has already replaced the region. The keys are in PD's key
// space.
type ForgetRegions struct{ Regions []RegionAt }

// RegionAt is a version of a region, with one of its keys.
type RegionAt struct {
	ports.RegionVersion
	Key []byte
}

// ForgetStore is the value of a [ports.AskValue] that marks a store's cached state as needing verification. The next
// call to each region that was led from the store asks another peer for the leader, and the store's address is resolved
// again. Requests in flight are not affected.
type ForgetStore struct{ Store ports.StoreID }

// asks reports whether a lookup is a [ports.AskValue] with a value of type *T.
func asks[T any](ask *ports.Ask) bool {
	_, ok := ask.Value.(*T)
	return ok && ask.Kind == ports.AskValue
}

func (t *RegionTable) forget(ask *ports.Ask, out *sm.Effects) {
	for _, r := range ask.Value.(*ForgetRegions).Regions {
		at, ok := t.index.chunks.floor(r.Key)
		if ok && sameRange(t.index.chunks.at(at).RegionVersion, r.RegionVersion) {
			t.drop(at)
		}
	}
	out.Tell(ask.Waiter, ports.Cause{})
}

func (t *StoreTable) forget(env *sm.Env, now ports.Instant, ask *ports.Ask, out *sm.Effects) {
	if i, ok := t.find(ask.Value.(*ForgetStore).Store); ok && t.stores[i].resolved {
		s := &t.stores[i]
		e := *s.entry
		e.FailEpoch++
		s.entry, t.changed = &e, true
		if s.query == 0 {
			s.resolve(env, now, out)
		}
	}
	out.Tell(ask.Waiter, ports.Cause{})
}

// ReviewPeers makes the region cache reload a region with down or pending peers from time to time, as long as callers
// report it. Those peers can recover without a new version of the region.
func ReviewPeers(r *sm.Region, now ports.Instant, out *sm.Effects) {
	behind := len(r.Down) > 0 || slices.ContainsFunc(r.Peers, func(p ports.Peer) bool { return p.Pending })
	if behind && now >= failureMarks(r).Review {
		reportFact(ports.Fact{
			Kind: ports.FactValue, Region: r.RegionVersion, Key: r.Range.Start, Value: &replicaMissed{},
		}, out)
	}
}

// updatePendingPeers marks those peers of an entry as pending that PD reports so. Such a change does not affect the
// epoch.
func (t *RegionTable) updatePendingPeers(reported *ports.Region) {
	at, old := t.entry(&ports.Fact{Region: reported.RegionVersion, Key: reported.Range.Start})
	changed := func(p ports.Peer) bool {
		now, _ := reported.Peer(p.ID)
		return now.Pending != p.Pending
	}
	// PD knows the pending peers only from a region heartbeat, which also names the leader.
	if old == nil || reported.Leader == 0 || !slices.ContainsFunc(old.Peers, changed) {
		return
	}
	r := *old
	r.Peers = slices.Clone(old.Peers)
	for i, p := range old.Peers {
		r.Peers[i].Pending = p.Pending != changed(p)
	}
	t.index.replace(at, &r)
	t.changed = true
}
