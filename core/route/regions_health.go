package route

import (
	"cmp"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Failure reports make the cache reload a region at most once per reloadInterval. If a peer did not know the region,
// only PD can help, and PD may learn of the change slightly later. In that case up to reloadAhead reloads may run ahead
// of schedule.
const (
	reloadInterval = time.Second
	reloadAhead    = 3
)

// onUnserved marks a peer that failed to serve a call, and reloads the region from PD.
//
//	leader unserved ──▶ the next call asks another peer first
//	     ▲                  │ names the leader, or      │ names another      │ leads and
//	     │                  ▼ does not answer either    ▼                    ▼ serves
//	     └── unserved ── the next call asks the leader  the mark goes, and the region is led by it
//
// Calls thus alternate between the leader and the other peers until one is served. Neither a leader transfer nor a
// single slow response fails more than every other call. The entry stays in use meanwhile, because PD may be
// unresponsive.
func (t *RegionTable) onUnserved(env *sm.Env, now ports.Instant, f *ports.Fact, out *sm.Effects) {
	at, old := t.entry(f)
	if old == nil {
		return
	}
	before := failureMarks(old)
	d := before
	if i := peerIndex(old.Peers, f.Peer.ID); i >= 0 && i < maxTrackedPeers {
		d.Unserved |= 1 << i
		switch {
		case i != old.Leading:
			d.Unserved &^= 1 << old.Leading
		case allUnserved(old, d.Unserved):
			d.Unserved = 1 << i
		}
		if f.Kind == ports.FactUnserved {
			markSilent(&d, i, now)
		}
	}
	if d.Since == 0 && d.Unserved>>old.Leading&1 != 0 {
		d.Since = now
	}
	due, failed := now, cmp.Or(f.Peer.Store, old.Peers[old.Leading].Store)
	if f.Kind != ports.FactUnserved {
		due, failed = now.Add(reloadAhead*reloadInterval), 0
	}
	if d.Reload <= due && t.reload(env, now, old, failed, out) {
		d.Reload = max(d.Reload, now).Add(reloadInterval)
	}
	if d != before {
		r := *old
		r.Doubt = &d
		t.index.replace(at, &r)
		t.changed = true
	}
}

// markConflictingEntry marks the cached entry that keeps PD's region r out of the cache as needing verification. It is
// called when a lookup needs r. Without the mark, an entry that no call uses would block the lookup until the entry's
// TTL ends.
func (t *RegionTable) markConflictingEntry(now ports.Instant, r *ports.Region) {
	old := t.conflictingEntry(now, r)
	if old == nil || old.RegionVersion == r.RegionVersion || failureMarks(old).Since != 0 {
		return
	}
	at, _ := t.index.chunks.floor(old.Range.Start)
	e, d := *old, failureMarks(old)
	d.Since, e.Doubt = now, &d
	t.index.replace(at, &e)
	t.changed = true
}

// failureMarks returns an entry's failure marks, or the zero value if it has none.
func failureMarks(r *sm.Region) sm.Doubt {
	if r.Doubt == nil {
		return sm.Doubt{}
	}
	return *r.Doubt
}

// unserved reports whether peer i is marked for having failed to serve the last call that tried it.
func unserved(r *sm.Region, i int) bool {
	return r.Doubt != nil && i < maxTrackedPeers && r.Doubt.Unserved>>i&1 != 0
}

// setLeader makes a peer the entry's leader and clears that peer's failure marks. It keeps the reload rate limit. It
// does not verify the entry, because a follower returns NotLeader before it checks the epoch.
func setLeader(env *sm.Env, now ports.Instant, r *sm.Region, leading int) {
	if leading != r.Leading {
		r.NewLeaderUntil = now.Add(newLeaderTime)
	}
	r.Leading, r.FailEpoch = leading, storeEpoch(env, r.Peers[leading].Store)
	if r.Doubt != nil {
		d := *r.Doubt
		d.Unserved &^= 1 << leading
		unmarkSilent(&d, leading)
		r.Doubt = &d
	}
}

// allUnserved reports whether every peer that could be the leader is marked as unserved.
func allUnserved(r *sm.Region, marks uint64) bool {
	for i := range r.Peers {
		if canLead(&r.Peers[i]) && !r.Peers[i].Witness && marks>>i&1 == 0 {
			return false
		}
	}
	return true
}

// adoptPDLeader switches to the leader that PD reports, but only if the cached leader is marked as unserved. Otherwise
// the leader that calls found through the region's peers is more recent than PD's.
func (t *RegionTable) adoptPDLeader(env *sm.Env, now ports.Instant, reported *ports.Region) {
	at, old := t.entry(&ports.Fact{Region: reported.RegionVersion, Key: reported.Range.Start})
	if old == nil || !unserved(old, old.Leading) {
		return
	}
	leading := peerIndex(old.Peers, reported.Leader)
	if leading < 0 || leading == old.Leading || !canLead(&old.Peers[leading]) {
		return
	}
	r := *old
	setLeader(env, now, &r, leading)
	t.index.replace(at, &r)
	t.changed = true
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
	if old == nil || now < failureMarks(old).Review {
		return
	}
	r, d := *old, failureMarks(old)
	if d.Review != 0 && !t.reload(env, now, old, 0, out) {
		return // too many loads are in flight; the next read reports the fact again
	}
	d.Review, r.Doubt = now.Add(refreshInterval), &d
	t.index.replace(at, &r)
	t.changed = true
}

// A peer or store that fails to serve reads is marked silent, and replica reads prefer other peers. The mark lasts for
// silentTime at first, and doubles each time the peer or store fails again after the mark has expired.
const (
	silentTime = 10 * time.Second
	// silentDoublings limits the doubling, so that a mark lasts at most 160 s.
	silentDoublings = 4
	// silentRegions is the number of regions in which a store must leave reads unanswered, without serving any request in
	// between, before it is marked for all regions. One region is not enough, because a peer may be silent only because
	// its leader is unresponsive.
	silentRegions = 3
)

// silenceFor returns how long a silent mark lasts, given the number of consecutive earlier marks.
func silenceFor(before uint8) time.Duration { return silentTime << min(before, silentDoublings) }

// silent reports whether peer i has an unexpired silent mark.
func silent(r *sm.Region, i int, now ports.Instant) bool {
	return r.Doubt != nil && i < maxTrackedPeers && r.Doubt.Silent>>i&1 != 0 && now < r.Doubt.SilentUntil
}

// onSilent marks a peer that failed to serve a read.
func (t *RegionTable) onSilent(now ports.Instant, f *ports.Fact) {
	at, old := t.entry(f)
	if old == nil {
		return
	}
	d := failureMarks(old)
	if !markSilent(&d, peerIndex(old.Peers, f.Peer.ID), now) {
		return
	}
	r := *old
	r.Doubt = &d
	t.index.replace(at, &r)
	t.changed = true
}

// inheritedSilence returns the silent marks that a new entry for r inherits from the old entry, or nil if there are
// none. A region from PD does not carry these marks.
func (t *RegionTable) inheritedSilence(r *ports.Region) *sm.Doubt {
	_, old := t.entry(&ports.Fact{Region: r.RegionVersion, Key: r.Range.Start})
	if old == nil || failureMarks(old).Silent == 0 || !slices.Equal(old.Peers, r.Peers) {
		return nil
	}
	return &sm.Doubt{Silent: old.Doubt.Silent, SilentUntil: old.Doubt.SilentUntil, Silences: old.Doubt.Silences}
}

// markSilent marks peer i as silent, and reports whether the mark is new.
func markSilent(d *sm.Doubt, i int, now ports.Instant) bool {
	if i < 0 || i >= maxTrackedPeers || now < d.SilentUntil && d.Silent>>i&1 != 0 {
		return false
	}
	if now >= d.SilentUntil {
		d.Silent, d.SilentUntil = 0, now.Add(silenceFor(d.Silences))
		d.Silences = min(d.Silences+1, silentDoublings)
	}
	d.Silent |= 1 << i
	return true
}

// unmarkSilent clears peer i's silent mark.
func unmarkSilent(d *sm.Doubt, i int) {
	d.Silent &^= 1 << i
	if d.Silent == 0 {
		d.SilentUntil, d.Silences = 0, 0
	}
}

// hasFailureMarks reports whether a region or its store has a mark that any served request clears.
func hasFailureMarks(r *sm.Region, s *sm.Store) bool {
	return r.Doubt != nil && r.Doubt.Since != 0 || s != nil && s.Stalled > 0
}

// hasSilentMarks reports whether peer i or its store is marked for a read that it left unanswered.
func hasSilentMarks(r *sm.Region, i int, s *sm.Store) bool {
	return r.Doubt != nil && i < maxTrackedPeers && r.Doubt.Silent>>i&1 != 0 || s != nil && s.Silent > 0
}

// onServed marks an entry as verified once one of its peers has served a request, and clears the peer's silent mark.
func (t *RegionTable) onServed(f *ports.Fact) {
	at, old := t.entry(f)
	if old == nil || old.Doubt == nil {
		return
	}
	r, d := *old, *old.Doubt
	d.Since = 0
	if i := peerIndex(old.Peers, f.Peer.ID); i >= 0 && i < maxTrackedPeers && d.Silent>>i&1 != 0 && !f.KeepsSilent {
		unmarkSilent(&d, i)
	}
	if d != *old.Doubt {
		r.Doubt = &d
		t.index.replace(at, &r)
		t.changed = true
	}
}
