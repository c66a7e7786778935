package route

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// insert adds a region to the cache, and reports whether the cache now holds that version. leader is the leader that
// the source reported, or 0 if it is unknown.
func (t *RegionTable) insert(env *sm.Env, now ports.Instant, r *ports.Region, leader ports.PeerID) bool {
	leading := leaderOf(r, leader)
	if leading < 0 || r.ID == 0 || r.Range.Empty() {
		return false
	}
	switch old := t.conflictingEntry(now, r); {
	case old == nil:
	case old.RegionVersion == r.RegionVersion:
		// Keep the live entry: the leader information that calls reported for this version is more recent than any region
		// list.
		t.adoptPDLeader(env, now, r)
		t.updateDownPeers(r)
		t.updatePendingPeers(r)
		return true
	default:
		return false
	}
	marks := t.inheritedSilence(r)
	t.evict(r.Range)
	e := &sm.Region{
		Region: *r, Leading: leading, FailEpoch: storeEpoch(env, r.Peers[leading].Store),
		Slot: t.allocSlot(), Expiry: t.expiry(env, now), Doubt: marks,
	}
	t.shareBounds(e)
	t.index.insert(e)
	t.changed = true
	return true
}

// leaderOf returns the index of the leader or, if the leader is unknown, of a peer that could be the leader. It returns
// -1 if no peer can be the leader.
func leaderOf(r *ports.Region, leader ports.PeerID) int {
	if i := peerIndex(r.Peers, leader); i >= 0 && canLead(&r.Peers[i]) {
		return i
	}
	best := -1
	for i := range r.Peers {
		p := &r.Peers[i]
		if !canLead(p) || p.Store == 0 {
			continue
		}
		if !p.Witness && !slices.Contains(r.Down, p.ID) {
			return i
		}
		if best < 0 {
			best = i
		}
	}
	return best
}

func canLead(p *ports.Peer) bool { return p.Role != ports.RoleLearner }

func peerIndex(peers []ports.Peer, id ports.PeerID) int {
	if id == 0 {
		return -1
	}
	return slices.IndexFunc(peers, func(p ports.Peer) bool { return p.ID == id })
}

// conflictingEntry returns an entry that prevents inserting r: a newer overlapping entry, or one with the same version.
// It returns nil if there is none, or if any overlapping entry has needed verification for newerRegionWait. Region
// versions in that range may then have been reset, so the versions of the other overlapping entries cannot be trusted
// either.
func (t *RegionTable) conflictingEntry(now ports.Instant, r *ports.Region) (conflict *sm.Region) {
	for at, ok := t.firstOverlap(r.Range); ok; at, ok = t.index.chunks.after(at) {
		old := t.index.chunks.at(at)
		if !overlap(old.Range, r.Range) {
			break
		}
		switch since := failureMarks(old).Since; {
		case expired(old, now):
		case since != 0 && since.Add(newerRegionWait) <= now:
			return nil
		case conflict != nil:
		case old.RegionVersion == r.RegionVersion || old.Epoch.Version > r.Epoch.Version ||
			old.ID == r.ID && old.Epoch.ConfVer > r.Epoch.ConfVer:
			conflict = old
		}
	}
	return conflict
}

// firstOverlap returns the position of the first entry that may overlap a range.
func (t *RegionTable) firstOverlap(rng ports.KeyRange) (position, bool) {
	at, ok := t.index.chunks.floor(rng.Start)
	if !ok {
		return position{}, len(t.index.chunks) > 0
	}
	if !overlap(t.index.chunks.at(at).Range, rng) {
		return t.index.chunks.after(at)
	}
	return at, true
}

// evict removes every entry that overlaps a range.
func (t *RegionTable) evict(rng ports.KeyRange) {
	for {
		at, ok := t.firstOverlap(rng)
		if !ok || !overlap(t.index.chunks.at(at).Range, rng) {
			return
		}
		t.drop(at)
	}
}

// drop removes an entry and frees its slot.
func (t *RegionTable) drop(at position) {
	t.free = append(t.free, t.index.chunks.at(at).Slot)
	t.index.remove(at)
	t.changed = true
}

// allocSlot returns an unused slot whose access bit is clear.
func (t *RegionTable) allocSlot() uint32 {
	s := t.slots
	if n := len(t.free); n > 0 {
		s, t.free = t.free[n-1], t.free[:n-1]
	} else {
		t.slots++
	}
	if word := int(s / 64); word < len(t.accessBits) {
		t.accessBits[word] &^= 1 << (s % 64)
	}
	return s
}

// shareBounds saves memory by making adjacent entries share the bytes of their common bound.
func (t *RegionTable) shareBounds(e *sm.Region) {
	at, ok := t.index.chunks.floor(e.Range.Start)
	if ok {
		if before := t.index.chunks.at(at); bytes.Equal(before.Range.End, e.Range.Start) {
			e.Range.Start = before.Range.End
		}
		at, ok = t.index.chunks.after(at)
	} else {
		ok = len(t.index.chunks) > 0
	}
	if ok {
		if behind := t.index.chunks.at(at); bytes.Equal(behind.Range.Start, e.Range.End) {
			e.Range.End = behind.Range.Start
		}
	}
}

// storeEpoch returns a store's fail epoch, or 0 for an unknown store.
func storeEpoch(env *sm.Env, id ports.StoreID) uint32 {
	if s := env.Stores.Store(id); s != nil {
		return s.FailEpoch
	}
	return 0
}

// sweepChunks is the minimum number of chunks that an eviction pass visits; in a large cache it visits a sixteenth of
// all chunks. With one pass a second, every entry is visited long before its TTL runs out.
const sweepChunks = 32

// onSweep extends the TTL of used entries and evicts expired entries. The event's access bits are kept until the
// eviction reaches their entries.
func (t *RegionTable) onSweep(env *sm.Env, ev *ports.Event) {
	t.mergeAccessBits(ev.Marks)
	visits := min(len(t.index.chunks), max(sweepChunks, len(t.index.chunks)/16))
	for range visits {
		if t.cursor >= len(t.index.chunks) {
			t.cursor = 0
		}
		before := len(t.index.chunks)
		t.sweepChunk(env, ev.Now, t.cursor)
		if len(t.index.chunks) == before {
			t.cursor++
		}
		if len(t.index.chunks) == 0 {
			return
		}
	}
}

// mergeAccessBits adds access bits to the cache's. Words beyond the allocated slots are ignored.
func (t *RegionTable) mergeAccessBits(marks []uint64) {
	words := min(len(marks), int(t.slots+63)/64)
	for len(t.accessBits) < words {
		t.accessBits = append(t.accessBits, 0)
	}
	for i := range words {
		t.accessBits[i] |= marks[i]
	}
}

// sweepChunk visits one chunk's entries from last to first, so that a removal does not shift unvisited entries. A chunk
// that loses most of its entries may absorb the next chunk, whose entries a later eviction pass visits.
func (t *RegionTable) sweepChunk(env *sm.Env, now ports.Instant, chunk int) {
	for i := len(t.index.chunks[chunk].regions) - 1; i >= 0; i-- {
		at := position{chunk, i}
		old := t.index.chunks.at(at)
		if expired(old, now) {
			t.drop(at)
			continue
		}
		if !t.takeAccessBit(old.Slot) || !isRenewable(env, old) {
			continue
		}
		// Avoid copying an entry that still has its full TTL.
		if old.Expiry > now.Add(env.Knobs.RegionTTL) {
			continue
		}
		r := *old
		r.Expiry = t.expiry(env, now)
		t.index.replace(at, &r)
		t.changed = true
	}
}

// takeAccessBit clears a slot's access bit and reports whether it was set.
func (t *RegionTable) takeAccessBit(slot uint32) bool {
	word, bit := int(slot/64), uint64(1)<<(slot%64)
	if word >= len(t.accessBits) || t.accessBits[word]&bit == 0 {
		return false
	}
	t.accessBits[word] &^= bit
	return true
}

// isRenewable reports whether use extends an entry's TTL. The TTL is not extended if the leader has failed or not
// served a call, or if a peer is down or on an unhealthy store. Such an entry must expire, or a hot region would never
// get its replacement peers.
func isRenewable(env *sm.Env, r *sm.Region) bool {
	if len(r.Down) > 0 || unserved(r, r.Leading) {
		return false
	}
	for i := range r.Peers {
		s := env.Stores.Store(r.Peers[i].Store)
		if s != nil && (s.Liveness != sm.Reachable && !isForwarded(s) || i == r.Leading && s.FailEpoch != r.FailEpoch) {
			return false
		}
	}
	return true
}
