package route

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// A peer or store that fails to serve reads is marked silent, and replica reads prefer other peers. The mark lasts for
// silentTime at first, and doubles each time the peer or store fails again after the mark has expired.
const (
	silentTime = 10 * time.Second
	// silentDoublings limits the doubling, so that a mark lasts at most 160 s.
	silentDoublings = 4
	// silentRegions is the number of regions in which a store must leave reads unanswered, without serving any request in
	// between, before it is marked for all regions. One region is not enough, because a peer may be silent only because
	// its leader is.
	silentRegions = 3
)

// silenceFor returns how long a silent mark lasts, given the number of consecutive earlier marks.
func silenceFor(before uint8) time.Duration { return silentTime << min(before, silentDoublings) }

// silent reports whether peer i has an unexpired silent mark.
func silent(r *sm.Region, i int, now ports.Instant) bool {
	return r.Doubt != nil && i < maxTrackedPeers && r.Doubt.Silent>>i&1 != 0 && now < r.Doubt.SilentUntil
}

// reportSilent reports that peer i failed to serve a read that other peers can serve. store is the peer's store if it
// did not respond at all, and 0 otherwise.
func (c *Call) reportSilent(i int, store ports.StoreID, out *sm.Effects) {
	reportFact(ports.Fact{
		Kind: ports.FactSilent, Region: c.region.RegionVersion, Key: c.region.Range.Start, Peer: c.region.Peers[i],
		Store: store,
	}, out)
}

// onSilent marks a peer that failed to serve a read.
func (t *RegionTable) onSilent(now ports.Instant, f *ports.Fact) {
	at, old := t.entry(f)
	if old == nil {
		return
	}
	d := doubtOf(old)
	if !markSilent(&d, peerIndex(old.Peers, f.Peer.ID), now) {
		return
	}
	r := *old
	r.Doubt = &d
	t.index.replace(at, &r)
	t.changed = true
}

// inheritedSilence returns the silent marks that a new entry for r inherits from the old one, or nil if there are none.
// A region from PD does not carry these marks.
func (t *RegionTable) inheritedSilence(r *ports.Region) *sm.Doubt {
	_, old := t.entry(&ports.Fact{Region: r.RegionVersion, Key: r.Range.Start})
	if old == nil || doubtOf(old).Silent == 0 || !slices.Equal(old.Peers, r.Peers) {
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
	if d.Silent &^= 1 << i; d.Silent == 0 {
		d.SilentUntil, d.Silences = 0, 0
	}
}

// hasFailureMarks reports whether peer i or its store is marked as silent or stalled. A successful response must then
// be reported, so that the caches clear the marks.
func hasFailureMarks(r *sm.Region, i int, s *sm.Store) bool {
	return r.Doubt != nil && i < maxTrackedPeers && r.Doubt.Silent>>i&1 != 0 || s != nil && s.Silent+s.Stalled > 0
}

// onServed clears the silent mark of a peer that has served a request.
func (t *RegionTable) onServed(f *ports.Fact) {
	at, old := t.entry(f)
	if old == nil || old.Doubt == nil {
		return
	}
	i := peerIndex(old.Peers, f.Peer.ID)
	if i < 0 || i >= maxTrackedPeers || old.Doubt.Silent>>i&1 == 0 {
		return
	}
	r, d := *old, *old.Doubt
	unmarkSilent(&d, i)
	r.Doubt = &d
	t.index.replace(at, &r)
	t.changed = true
}

// silence tracks a store that leaves reads unanswered.
type silence struct {
	// region is the region of the last unanswered read.
	region ports.RegionID
	// until is when the store's silent mark expires. times counts its consecutive marks.
	until ports.Instant
	times uint8
}

// onSilent counts a read that the store left unanswered. After silentRegions regions, the store is treated as busy.
func (s *store) onSilent(now ports.Instant, region ports.RegionID) {
	q := &s.silence
	if now < q.until || q.region == region && s.entry.Silent < silentRegions {
		return
	}
	e := *s.entry
	e.Silent, q.region = min(e.Silent+1, silentRegions), region
	if e.Silent == silentRegions {
		q.until = now.Add(silenceFor(q.times))
		q.times = min(q.times+1, silentDoublings)
		e.BusyUntil = max(e.BusyUntil, q.until)
	}
	s.entry = &e
}

// onServed clears the store's silent and stalled marks.
func (s *store) onServed() {
	if s.entry.Silent+s.entry.Stalled == 0 {
		return
	}
	e := *s.entry
	e.Silent, e.Stalled = 0, 0
	if e.BusyUntil == s.silence.until {
		e.BusyUntil = 0
	}
	s.entry, s.silence = &e, silence{}
}

func (q *silence) fingerprint(h *sm.Hash) {
	h.Uint(uint64(q.region))
	h.Instant(q.until)
	h.Uint(uint64(q.times))
}
