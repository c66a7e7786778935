package route

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// ForgetRegions is the value of a [ports.AskValue] that drops entries from the region cache. The cache answers once its
// view lacks them. An entry stays if a split or a merge has already replaced the region. The keys are in PD's key space.
type ForgetRegions struct{ Regions []RegionAt }

// RegionAt is a version of a region, with one of its keys.
type RegionAt struct {
	ports.RegionVersion
	Key []byte
}

// ForgetStore is the value of a [ports.AskValue] that puts a store's cached state in doubt. The next call to each region
// that was led from the store asks another peer for the leader, and the store's address is resolved again. Requests in
// flight are not affected.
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

// ReviewPeers makes the region cache reload a region from time to time while the caller keeps reporting it. A caller
// reports a region whose suitable peers are missing, down or pending, since that can change without a new version.
func ReviewPeers(r *sm.Region, now ports.Instant, out *sm.Effects) {
	if now >= doubtOf(r).Review {
		reportFact(ports.Fact{
			Kind: ports.FactValue, Region: r.RegionVersion, Key: r.Range.Start, Value: &replicaMissed{},
		}, out)
	}
}

// updatePendingPeers replaces an entry's pending peers with those that PD reports. Such a change does not affect the
// epoch.
func (t *RegionTable) updatePendingPeers(reported *ports.Region) {
	at, old := t.entry(&ports.Fact{Region: reported.RegionVersion, Key: reported.Range.Start})
	// PD knows the pending peers only from a region heartbeat, which also names the leader.
	if old == nil || reported.Leader == 0 || slices.Equal(old.Pending, reported.Pending) {
		return
	}
	r := *old
	r.Pending = reported.Pending
	t.index.replace(at, &r)
	t.changed = true
}
