package route

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// chunkSize is the maximum number of entries in a chunk. An update copies one chunk and the chunk list. With a million
// regions the chunk and the list are each 8 KiB of pointers, which minimizes the bytes copied.
const chunkSize = 1024

// chunk is a run of entries in key order.
type chunk struct {
	// owner is the index generation that may modify the chunk in place.
	owner   uint64 `fp:"-"`
	regions []*sm.Region
}

func (c *chunk) start() []byte { return c.regions[0].Range.Start }

// fingerprint adds the entries to h. It accepts a nil chunk.
func (c *chunk) fingerprint(h *sm.Hash) {
	h.Bool(c != nil)
	if c == nil {
		return
	}
	h.Int(len(c.regions))
	for _, r := range c.regions {
		r.Fingerprint(h)
	}
}

// chunks is a two-level sorted array of non-overlapping region entries. Chunks that a view references are never
// modified.
type chunks []*chunk

// position locates an entry in a two-level array.
type position struct{ chunk, entry int }

// floor returns the position of the last entry that starts at or below key, or false if there is none.
func (cs chunks) floor(key []byte) (position, bool) {
	if len(cs) == 0 {
		return position{}, false
	}
	lo, hi := 1, len(cs) // most caches have a single chunk, which needs no comparison
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if bytes.Compare(cs[mid].start(), key) <= 0 {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	at := position{chunk: lo - 1}
	regions := cs[at.chunk].regions
	lo, hi = 0, len(regions)
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if bytes.Compare(regions[mid].Range.Start, key) <= 0 {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	if lo == 0 {
		return position{}, false
	}
	at.entry = lo - 1
	return at, true
}

// below returns the position of the last entry that starts below end, or false if there is none. An empty end is above
// every key.
func (cs chunks) below(end []byte) (position, bool) {
	if len(end) == 0 {
		if len(cs) == 0 {
			return position{}, false
		}
		last := len(cs) - 1
		return position{last, len(cs[last].regions) - 1}, true
	}
	at, ok := cs.floor(end)
	if ok && bytes.Equal(cs.at(at).Range.Start, end) {
		return cs.before(at)
	}
	return at, ok
}

func (cs chunks) at(p position) *sm.Region { return cs[p.chunk].regions[p.entry] }

// before returns the position before p, or false if p is the first.
func (cs chunks) before(p position) (position, bool) {
	switch {
	case p.entry > 0:
		return position{p.chunk, p.entry - 1}, true
	case p.chunk > 0:
		return position{p.chunk - 1, len(cs[p.chunk-1].regions) - 1}, true
	}
	return position{}, false
}

// after returns the position after p, or false if p is the last.
func (cs chunks) after(p position) (position, bool) {
	switch {
	case p.entry+1 < len(cs[p.chunk].regions):
		return position{p.chunk, p.entry + 1}, true
	case p.chunk+1 < len(cs):
		return position{p.chunk + 1, 0}, true
	}
	return position{}, false
}

// regionView is an immutable snapshot of the region cache.
type regionView struct {
	chunks chunks
}

// Find implements [sm.RegionView].
func (v *regionView) Find(key []byte, now ports.Instant) *sm.Region {
	return v.chunks.find(key, now)
}

// FindByEnd implements [sm.RegionView].
func (v *regionView) FindByEnd(end []byte, now ports.Instant) *sm.Region {
	return v.chunks.findByEnd(end, now)
}

// First returns the first n entries in key order.
func (v *regionView) First(n int) []*sm.Region {
	var list []*sm.Region
	for _, c := range v.chunks {
		list = append(list, c.regions[:min(len(c.regions), n-len(list))]...)
		if len(list) == n {
			break
		}
	}
	return list
}

func (cs chunks) find(key []byte, now ports.Instant) *sm.Region {
	at, ok := cs.floor(key)
	if !ok {
		return nil
	}
	r := cs.at(at)
	if r.Expiry <= now || !beforeEnd(key, r.Range.End) {
		return nil
	}
	return r
}

func (cs chunks) findByEnd(end []byte, now ports.Instant) *sm.Region {
	at, ok := cs.below(end)
	if !ok {
		return nil
	}
	r := cs.at(at)
	if r.Expiry <= now || !reachesEnd(r.Range.End, end) {
		return nil
	}
	return r
}

// beforeEnd reports whether key is below a range's end. An empty end is above every key.
func beforeEnd(key, end []byte) bool { return len(end) == 0 || bytes.Compare(key, end) < 0 }

// reachesEnd reports whether end is at or above bound. An empty end or bound is above every key.
func reachesEnd(end, bound []byte) bool {
	return len(end) == 0 || len(bound) > 0 && bytes.Compare(bound, end) <= 0
}

// containsByEnd reports whether a range contains the keys just below bound. An empty bound is above every key.
func containsByEnd(rng ports.KeyRange, bound []byte) bool {
	return reachesEnd(rng.End, bound) && (len(bound) == 0 || bytes.Compare(rng.Start, bound) < 0)
}

// overlap reports whether two ranges have a key in common.
func overlap(a, b ports.KeyRange) bool { return beforeEnd(a.Start, b.End) && beforeEnd(b.Start, a.End) }

// regionIndex modifies chunks by copy-on-write, one chunk at a time. No view references a chunk of the index's current
// generation.
type regionIndex struct {
	chunks chunks `fp:"shared"`
	// generation is greater than the owner of every chunk that a view references. listOwner is the generation that last
	// copied the chunk list.
	generation, listOwner uint64 `fp:"-"`
	count                 int    `fp:"-"`
}

// snapshot returns an immutable view of the current entries.
func (x *regionIndex) snapshot() *regionView {
	x.generation++
	return &regionView{chunks: x.chunks}
}

// ownList copies the chunk list if a view may reference it.
func (x *regionIndex) ownList() {
	if x.listOwner != x.generation || x.chunks == nil {
		x.chunks = append(make(chunks, 0, len(x.chunks)+1), x.chunks...)
		x.listOwner = x.generation
	}
}

// ownChunk returns chunk i for modification. If a view may reference the chunk, it is first copied, with room for one
// more entry.
func (x *regionIndex) ownChunk(i int) *chunk {
	x.ownList()
	c := x.chunks[i]
	if c.owner == x.generation {
		return c
	}
	room := min(len(c.regions)+1, chunkSize)
	c = &chunk{owner: x.generation, regions: append(make([]*sm.Region, 0, room), c.regions...)}
	x.chunks[i] = c
	return c
}

// replace overwrites an entry with r, which must start at the same key.
func (x *regionIndex) replace(at position, r *sm.Region) { x.ownChunk(at.chunk).regions[at.entry] = r }

// remove deletes an entry, which shifts the positions of later entries.
func (x *regionIndex) remove(at position) {
	c := x.ownChunk(at.chunk)
	c.regions = slices.Delete(c.regions, at.entry, at.entry+1)
	x.count--
	if len(c.regions) == 0 {
		x.chunks = slices.Delete(x.chunks, at.chunk, at.chunk+1)
		return
	}
	if next := at.chunk + 1; len(c.regions) < chunkSize/4 && next < len(x.chunks) &&
		len(c.regions)+len(x.chunks[next].regions) <= chunkSize/2 {
		c.regions = append(c.regions, x.chunks[next].regions...)
		x.chunks = slices.Delete(x.chunks, next, next+1)
	}
}

// insert adds r in key order. No existing entry may start at the same key.
func (x *regionIndex) insert(r *sm.Region) {
	x.count++
	at, ok := x.chunks.floor(r.Range.Start)
	if !ok {
		if len(x.chunks) == 0 {
			x.ownList()
			x.chunks = append(x.chunks, &chunk{owner: x.generation, regions: []*sm.Region{r}})
			return
		}
		at.entry = -1
	}
	i, full := at.chunk, len(x.chunks[at.chunk].regions) >= chunkSize
	if !full {
		x.put(i, at.entry+1, r)
		return
	}
	switch half := chunkSize / 2; {
	case at.entry+1 == chunkSize && i+1 < len(x.chunks) && len(x.chunks[i+1].regions) < chunkSize:
		x.put(i+1, 0, r)
	case at.entry+1 == chunkSize:
		// The cache usually fills in key order, so start a new chunk and leave this one full.
		x.ownList()
		x.chunks = slices.Insert(x.chunks, i+1, &chunk{owner: x.generation, regions: []*sm.Region{r}})
	default:
		c := x.ownChunk(i)
		upper := append(make([]*sm.Region, 0, half+1), c.regions[half:]...)
		clear(c.regions[half:])
		c.regions = c.regions[:half]
		x.chunks = slices.Insert(x.chunks, i+1, &chunk{owner: x.generation, regions: upper})
		if at.entry+1 <= half {
			x.put(i, at.entry+1, r)
		} else {
			x.put(i+1, at.entry+1-half, r)
		}
	}
}

// put inserts r into a chunk that is not full. The chunk's capacity doubles as needed, up to chunkSize.
func (x *regionIndex) put(chunk, entry int, r *sm.Region) {
	c := x.ownChunk(chunk)
	if n := len(c.regions); n == cap(c.regions) {
		c.regions = append(make([]*sm.Region, 0, min(2*n, chunkSize)), c.regions...)
	}
	c.regions = slices.Insert(c.regions, entry, r)
}
