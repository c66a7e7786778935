package mvcc

import (
	"encoding/binary"
	"slices"
	"sort"
)

// An insertion moves a part of its chunk, and a split a part of the list of chunks. So chunks grow with the list.
const (
	smallChunk = 48
	largeChunk = 256
)

// chunkSize returns the length at which a chunk is split.
func (o *ordered[T]) chunkSize() int { return min(max(len(o.chunks)/16, smallChunk), largeChunk) }

// ordered is a map from keys to values of type T, in key order: an array of chunks, each an array of entries. It keeps
// the keys that it is given.
type ordered[T any] struct {
	chunks []chunk[T]
	size   int
	// recent are entries that get has found: the next command and the checkers often look up the same keys. A small
	// map has none.
	recent *[recentEntries]slot[T]
	// A copy of a map shares its chunks and entries with it until one of them changes: undivided says that nothing has
	// changed since. Then owner marks the entries that are in no other map, and lent the chunks that may be in another.
	undivided bool
	owner     *owner
	lent      []bool
}

// chunk is a part of the map, never empty.
type chunk[T any] struct {
	// first is a copy of the first slot, so that the search for a chunk reads nothing but the list of chunks.
	first slot[T]
	slots []slot[T]
}

func chunkOf[T any](slots []slot[T]) chunk[T] { return chunk[T]{slots[0], slots} }

const (
	recentBits    = 8
	recentEntries = 1 << recentBits
)

// recently returns the place of a key, whose head is h, among the recent entries.
func (o *ordered[T]) recently(h head, key []byte) *slot[T] {
	const spread = 0x9e3779b97f4a7c15
	x := h.hi ^ h.lo
	if len(key) >= longKey {
		x += binary.BigEndian.Uint64(key[len(key)-8:])
	}
	return &o.recent[(x^x>>32)*spread>>(64-recentBits)]
}

type entry[T any] struct {
	key   []byte
	value T
	// kept: the entry is in the map.
	kept  bool
	owner *owner
}

// place is a position in the map. It is valid until the next change.
type place struct {
	chunk, index int
}

// seek returns the first place that is not below the key, and whether the key is there.
func (o *ordered[T]) seek(key []byte) (place, bool) { return o.search(headOf(key), key) }

// search is seek for a key whose head is h.
func (o *ordered[T]) search(h head, key []byte) (place, bool) {
	// The last chunk whose first key is not above the key holds it, if any does.
	chunks := o.chunks
	lo, hi := 0, len(chunks)
	for lo < hi {
		if mid := int(uint(lo+hi) >> 1); chunks[mid].first.above(h, key) {
			hi = mid
		} else {
			lo = mid + 1
		}
	}
	if lo == 0 {
		return place{}, false
	}
	chunk, slots := lo-1, chunks[lo-1].slots
	lo, hi = 1, len(slots)
	for lo < hi {
		if mid := int(uint(lo+hi) >> 1); slots[mid].above(h, key) {
			hi = mid
		} else {
			lo = mid + 1
		}
	}
	if slots[lo-1].holds(h, key) {
		return place{chunk, lo - 1}, true
	}
	return o.normal(place{chunk, lo}), false
}

// seekFunc returns the first place for whose key above holds; above must be false, then true, in key order.
func (o *ordered[T]) seekFunc(above func(key []byte) bool) place {
	chunk := sort.Search(len(o.chunks), func(i int) bool { return above(o.chunks[i].first.entry.key) })
	if chunk == 0 {
		return place{}
	}
	slots := o.chunks[chunk-1].slots
	return o.normal(place{chunk - 1, sort.Search(len(slots), func(i int) bool { return above(slots[i].entry.key) })})
}

// normal moves a place behind the end of a chunk to the next chunk.
func (o *ordered[T]) normal(at place) place {
	if at.chunk < len(o.chunks) && at.index == len(o.chunks[at.chunk].slots) {
		return place{chunk: at.chunk + 1}
	}
	return at
}

// at returns the entry at a place, nil behind the last.
func (o *ordered[T]) at(p place) *entry[T] {
	if p.chunk >= len(o.chunks) {
		return nil
	}
	return o.chunks[p.chunk].slots[p.index].entry
}

func (o *ordered[T]) next(p place) place {
	p.index++
	return o.normal(p)
}

// previous returns the place before p, false at the first.
func (o *ordered[T]) previous(p place) (place, bool) {
	if p.index > 0 {
		return place{p.chunk, p.index - 1}, true
	}
	if p.chunk == 0 {
		return p, false
	}
	return place{p.chunk - 1, len(o.chunks[p.chunk-1].slots) - 1}, true
}

// get returns the entry of a key, nil when there is none.
func (o *ordered[T]) get(key []byte) *entry[T] {
	h := headOf(key)
	if o.recent != nil {
		if recent := o.recently(h, key); recent.holds(h, key) {
			return recent.entry
		}
	}
	return o.find(h, key)
}

// find is get for a key that is not among the recent ones.
func (o *ordered[T]) find(h head, key []byte) *entry[T] {
	at, found := o.search(h, key)
	if !found {
		return nil
	}
	if o.recent == nil && o.size >= recentEntries {
		o.recent = new([recentEntries]slot[T])
	}
	s := o.chunks[at.chunk].slots[at.index]
	o.remember(s, key)
	return s.entry
}

// remember makes the slot of a key a recent one.
func (o *ordered[T]) remember(s slot[T], key []byte) {
	if o.recent != nil {
		*o.recently(s.head, key) = s
	}
}

// insert adds an entry whose key is not in the map.
func (o *ordered[T]) insert(e *entry[T]) {
	o.divide()
	o.size++
	e.kept, e.owner = true, o.owner
	s := slot[T]{headOf(e.key), e}
	o.remember(s, e.key)
	if len(o.chunks) == 0 {
		o.chunks = []chunk[T]{chunkOf([]slot[T]{s})}
		if o.lent != nil {
			o.lent = []bool{false}
		}
		return
	}
	at, _ := o.search(s.head, e.key)
	// The end of a chunk is as good as the start of the next one, and cheaper.
	if at.index == 0 && at.chunk > 0 {
		at = place{at.chunk - 1, len(o.chunks[at.chunk-1].slots)}
	}
	slots := slices.Insert(o.take(at.chunk), at.index, s)
	o.chunks[at.chunk] = chunkOf(slots)
	if len(slots) >= o.chunkSize() {
		o.split(at)
	}
}

// split cuts a full chunk near the place of its newest entry, so that keys that ascend or descend leave chunks three
// quarters full.
func (o *ordered[T]) split(at place) {
	slots := o.chunks[at.chunk].slots
	cut := min(max(at.index, len(slots)/4), len(slots)*3/4)
	upper := append(make([]slot[T], 0, len(slots)), slots[cut:]...)
	clear(slots[cut:])
	o.chunks[at.chunk].slots = slots[:cut]
	o.chunks = slices.Insert(o.chunks, at.chunk+1, chunkOf(upper))
	if o.lent != nil {
		o.lent = slices.Insert(o.lent, at.chunk+1, false)
	}
}

// remove takes out the entry at a place; the place is then that of the next entry.
func (o *ordered[T]) remove(at place) place {
	o.divide()
	o.size--
	e := o.at(at)
	if e.owner == o.owner {
		e.kept = false
	}
	if o.recent != nil {
		if recent := o.recently(headOf(e.key), e.key); recent.entry == e {
			*recent = slot[T]{}
		}
	}
	if slots := slices.Delete(o.take(at.chunk), at.index, at.index+1); len(slots) > 0 {
		o.chunks[at.chunk] = chunkOf(slots)
	} else {
		o.chunks = slices.Delete(o.chunks, at.chunk, at.chunk+1)
		if o.lent != nil {
			o.lent = slices.Delete(o.lent, at.chunk, at.chunk+1)
		}
	}
	return o.normal(at)
}

// nth returns the entry at an index below size.
func (o *ordered[T]) nth(i int) *entry[T] {
	for c := range o.chunks {
		slots := o.chunks[c].slots
		if i < len(slots) {
			return slots[i].entry
		}
		i -= len(slots)
	}
	return nil
}
