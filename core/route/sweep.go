package route

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// sweepChunks is the minimum number of chunks that a sweep visits; in a large cache it visits a sixteenth of them. With
// one sweep a second, every entry is visited long before its TTL runs out.
const sweepChunks = 32

// onSweep extends the TTL of used entries and evicts expired entries. The event's access bits are kept until the sweep
// reaches their entries.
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
// that loses most of its entries may absorb the next chunk, whose entries a later sweep visits.
func (t *RegionTable) sweepChunk(env *sm.Env, now ports.Instant, chunk int) {
	for i := len(t.index.chunks[chunk].regions) - 1; i >= 0; i-- {
		at := position{chunk, i}
		old := t.index.chunks.at(at)
		if expired(old, now) {
			t.drop(at)
			continue
		}
		if !t.takeAccessBit(old.Slot) || !renewable(env, old) {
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

// renewable reports whether use extends an entry's TTL. It does not if the leader has failed or not served a call, or
// if a peer is down or on an unhealthy store. Such an entry must expire, or a hot region would never get its
// replacement peers.
func renewable(env *sm.Env, r *sm.Region) bool {
	if len(r.Down) > 0 || unserved(r, r.Leading) {
		return false
	}
	for i := range r.Peers {
		s := env.Stores.Store(r.Peers[i].Store)
		if s != nil && (s.Liveness != sm.Reachable && !forwarded(s) || i == r.Leading && s.FailEpoch != r.FailEpoch) {
			return false
		}
	}
	return true
}
