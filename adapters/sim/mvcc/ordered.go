package mvcc

import (
	"encoding/binary"
	"slices"
	"sort"
)

// The chunk size grows with the number of chunks. This balances the cost of an insertion, which shifts part of a chunk,
// against that of a split, which shifts part of the chunk list.
const (
	minChunkSize = 48
	maxChunkSize = 256
)

// chunkSize returns the length at which a chunk is split.
func (o *orderedMap[T]) chunkSize() int {
	return min(max(len(o.chunks)/16, minChunkSize), maxChunkSize)
}

// orderedMap is a sorted map from keys to values of type T. It is an array of chunks, each an array of entries. It
// retains the keys passed to it.
type orderedMap[T any] struct {
	chunks []chunk[T]
	size   int
	// recent caches recently used entries, because the next command and the checkers often look up the same keys. It is
	// nil in a small map.
	recent *[recentEntries]slot[T]
	// These fields implement copy-on-write. listShared is true if the map is unmodified since a clone, and so shares its
	// chunk list. Otherwise owner marks the entries that only this map has, and chunkShared marks the chunks that another
	// map may have.
	listShared  bool
	owner       *owner
	chunkShared []bool
}

// chunk is a part of the map, never empty.
type chunk[T any] struct {
	// first is a copy of the first slot, so that the search for a chunk reads only the chunk list.
	first slot[T]
	slots []slot[T]
}

func chunkOf[T any](slots []slot[T]) chunk[T] { return chunk[T]{slots[0], slots} }

const (
	recentBits    = 8
	recentEntries = 1 << recentBits
)

// cacheSlot returns the slot of the recent cache for key, whose prefix is h.
func (o *orderedMap[T]) cacheSlot(h keyPrefix, key []byte) *slot[T] {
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
	// inMap is true while the entry is in the map.
	inMap bool
	owner *owner
}

// position is a position in the map. It is valid until the next modification.
type position struct {
	chunk, index int
}

// seek returns the position of the first key at or after key, and whether key is present.
func (o *orderedMap[T]) seek(key []byte) (position, bool) { return o.search(prefixOf(key), key) }

// search is like seek, with the key's prefix h already computed.
func (o *orderedMap[T]) search(h keyPrefix, key []byte) (position, bool) {
	// Only the last chunk whose first key is at or before key can contain it.
	chunks := o.chunks
	lo, hi := 0, len(chunks)
	for lo < hi {
		if mid := int(uint(lo+hi) >> 1); chunks[mid].first.greaterThan(h, key) {
			hi = mid
		} else {
			lo = mid + 1
		}
	}
	if lo == 0 {
		return position{}, false
	}
	chunk, slots := lo-1, chunks[lo-1].slots
	lo, hi = 1, len(slots)
	for lo < hi {
		if mid := int(uint(lo+hi) >> 1); slots[mid].greaterThan(h, key) {
			hi = mid
		} else {
			lo = mid + 1
		}
	}
	if slots[lo-1].matches(h, key) {
		return position{chunk, lo - 1}, true
	}
	return o.normalize(position{chunk, lo}), false
}

// seekFunc returns the position of the first key for which above is true. In key order, above must be false and then
// true.
func (o *orderedMap[T]) seekFunc(above func(key []byte) bool) position {
	chunk := sort.Search(len(o.chunks), func(i int) bool { return above(o.chunks[i].first.entry.key) })
	if chunk == 0 {
		return position{}
	}
	slots := o.chunks[chunk-1].slots
	return o.normalize(position{chunk - 1, sort.Search(len(slots), func(i int) bool { return above(slots[i].entry.key) })})
}

// normalize converts a position past the end of a chunk to the start of the next chunk.
func (o *orderedMap[T]) normalize(at position) position {
	if at.chunk < len(o.chunks) && at.index == len(o.chunks[at.chunk].slots) {
		return position{chunk: at.chunk + 1}
	}
	return at
}

// at returns the entry at p, or nil past the last entry.
func (o *orderedMap[T]) at(p position) *entry[T] {
	if p.chunk >= len(o.chunks) {
		return nil
	}
	return o.chunks[p.chunk].slots[p.index].entry
}

func (o *orderedMap[T]) next(p position) position {
	p.index++
	return o.normalize(p)
}

// previous returns the position before p, or false if p is the first.
func (o *orderedMap[T]) previous(p position) (position, bool) {
	if p.index > 0 {
		return position{p.chunk, p.index - 1}, true
	}
	if p.chunk == 0 {
		return p, false
	}
	return position{p.chunk - 1, len(o.chunks[p.chunk-1].slots) - 1}, true
}

// get returns the entry of a key, nil when there is none.
func (o *orderedMap[T]) get(key []byte) *entry[T] {
	h := prefixOf(key)
	if o.recent != nil {
		if recent := o.cacheSlot(h, key); recent.matches(h, key) {
			return recent.entry
		}
	}
	return o.find(h, key)
}

// find is the slow path of get, for a key that is not in the recent cache.
func (o *orderedMap[T]) find(h keyPrefix, key []byte) *entry[T] {
	at, found := o.search(h, key)
	if !found {
		return nil
	}
	if o.recent == nil && o.size >= recentEntries {
		o.recent = new([recentEntries]slot[T])
	}
	s := o.chunks[at.chunk].slots[at.index]
	o.cache(s, key)
	return s.entry
}

// cache puts a key's slot in the recent cache.
func (o *orderedMap[T]) cache(s slot[T], key []byte) {
	if o.recent != nil {
		*o.cacheSlot(s.prefix, key) = s
	}
}

// insert adds an entry whose key is not in the map.
func (o *orderedMap[T]) insert(e *entry[T]) {
	o.unshare()
	o.size++
	e.inMap, e.owner = true, o.owner
	s := slot[T]{prefixOf(e.key), e}
	o.cache(s, e.key)
	if len(o.chunks) == 0 {
		o.chunks = []chunk[T]{chunkOf([]slot[T]{s})}
		if o.chunkShared != nil {
			o.chunkShared = []bool{false}
		}
		return
	}
	at, _ := o.search(s.prefix, e.key)
	// Appending to the previous chunk is cheaper than inserting at the start of this one.
	if at.index == 0 && at.chunk > 0 {
		at = position{at.chunk - 1, len(o.chunks[at.chunk-1].slots)}
	}
	slots := slices.Insert(o.mutableSlots(at.chunk), at.index, s)
	o.chunks[at.chunk] = chunkOf(slots)
	if len(slots) >= o.chunkSize() {
		o.split(at)
	}
}

// split splits a full chunk near the entry that was just inserted, so that ascending or descending insertions leave
// chunks three quarters full.
func (o *orderedMap[T]) split(at position) {
	slots := o.chunks[at.chunk].slots
	cut := min(max(at.index, len(slots)/4), len(slots)*3/4)
	upper := append(make([]slot[T], 0, len(slots)), slots[cut:]...)
	clear(slots[cut:])
	o.chunks[at.chunk].slots = slots[:cut]
	o.chunks = slices.Insert(o.chunks, at.chunk+1, chunkOf(upper))
	if o.chunkShared != nil {
		o.chunkShared = slices.Insert(o.chunkShared, at.chunk+1, false)
	}
}

// remove deletes the entry at a position and returns the position of the next entry.
func (o *orderedMap[T]) remove(at position) position {
	o.unshare()
	o.size--
	e := o.at(at)
	if e.owner == o.owner {
		e.inMap = false
	}
	if o.recent != nil {
		if recent := o.cacheSlot(prefixOf(e.key), e.key); recent.entry == e {
			*recent = slot[T]{}
		}
	}
	if slots := slices.Delete(o.mutableSlots(at.chunk), at.index, at.index+1); len(slots) > 0 {
		o.chunks[at.chunk] = chunkOf(slots)
	} else {
		o.chunks = slices.Delete(o.chunks, at.chunk, at.chunk+1)
		if o.chunkShared != nil {
			o.chunkShared = slices.Delete(o.chunkShared, at.chunk, at.chunk+1)
		}
	}
	return o.normalize(at)
}

// nth returns the entry at an index below size.
func (o *orderedMap[T]) nth(i int) *entry[T] {
	for c := range o.chunks {
		slots := o.chunks[c].slots
		if i < len(slots) {
			return slots[i].entry
		}
		i -= len(slots)
	}
	return nil
}
