package route

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Peers and stores that leave reads unserved come after others, as long as another peer may serve a read: for
// silentTime at first, and for twice as long each time that they are asked afterwards and do not serve either.
const (
	silentTime = 10 * time.Second
	// silentDoublings bounds this: they are asked again after 160 s at the latest.
	silentDoublings = 4
	// silentRegions is the number of regions of which a store leaves reads unanswered, and serves nothing in between,
	// before it comes after others for all regions. One peer can also be silent because its leader is.
	silentRegions = 3
)

// silenceFor returns how long a silence counts, after others in a row.
func silenceFor(before uint8) time.Duration { return silentTime << min(before, silentDoublings) }

// silent reports whether a peer has left a read unserved a short time ago.
func silent(r *sm.Region, i int, now ports.Instant) bool {
	return r.Doubt != nil && i < unservedPeers && r.Doubt.Silent>>i&1 != 0 && now < r.Doubt.SilentUntil
}

// learnSilent reports that a peer has not served a read that others can serve. store is its store if that has given no
// answer, and 0 otherwise.
func (c *Call) learnSilent(i int, store ports.StoreID, out *sm.Effects) {
	learn(ports.Fact{
		Kind: ports.FactSilent, Region: c.region.RegionVersion, Key: c.region.Range.Start, Peer: c.region.Peers[i],
		Store: store,
	}, out)
}

// onSilent marks a peer that has not served a read.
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

// silenceOf returns the marks that the next entry of a region takes over, nil if there are none: PD knows nothing of
// them.
func (t *RegionTable) silenceOf(r *ports.Region) *sm.Doubt {
	_, old := t.entry(&ports.Fact{Region: r.RegionVersion, Key: r.Range.Start})
	if old == nil || doubtOf(old).Silent == 0 || !slices.Equal(old.Peers, r.Peers) {
		return nil
	}
	return &sm.Doubt{Silent: old.Doubt.Silent, SilentUntil: old.Doubt.SilentUntil, Silences: old.Doubt.Silences}
}

// markSilent lets a peer come after others, and reports whether it did not do so yet.
func markSilent(d *sm.Doubt, i int, now ports.Instant) bool {
	if i < 0 || i >= unservedPeers || now < d.SilentUntil && d.Silent>>i&1 != 0 {
		return false
	}
	if now >= d.SilentUntil {
		d.Silent, d.SilentUntil = 0, now.Add(silenceFor(d.Silences))
		d.Silences = min(d.Silences+1, silentDoublings)
	}
	d.Silent |= 1 << i
	return true
}

// unmarkSilent notes that a peer serves.
func unmarkSilent(d *sm.Doubt, i int) {
	if d.Silent &^= 1 << i; d.Silent == 0 {
		d.SilentUntil, d.Silences = 0, 0
	}
}

// hasBeenSilent reports whether the table has to learn that a peer serves, though it does not doubt the leader or the
// store.
func hasBeenSilent(r *sm.Region, i int, s *sm.Store) bool {
	return r.Doubt != nil && i < unservedPeers && r.Doubt.Silent>>i&1 != 0 || s != nil && s.Silent+s.Stalled > 0
}

// onServed ends the silence of a peer.
func (t *RegionTable) onServed(f *ports.Fact) {
	at, old := t.entry(f)
	if old == nil || old.Doubt == nil {
		return
	}
	i := peerIndex(old.Peers, f.Peer.ID)
	if i < 0 || i >= unservedPeers || old.Doubt.Silent>>i&1 == 0 {
		return
	}
	r, d := *old, *old.Doubt
	unmarkSilent(&d, i)
	r.Doubt = &d
	t.index.replace(at, &r)
	t.changed = true
}

// silence is what the table keeps of a store that leaves reads unanswered.
type silence struct {
	// region is the last region of which it has left one unanswered.
	region ports.RegionID
	// until is when the store is to be asked again, times how often that was in vain.
	until ports.Instant
	times uint8
}

// onSilent counts a read that the store has not answered. From silentRegions regions on the store counts as busy.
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

// onServed ends the silence of the store, and its stall.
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
