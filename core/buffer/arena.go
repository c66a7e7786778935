package buffer

import "encoding/binary"

// The flags of an entry. flagDeleted with flagInserted marks a key that was inserted and then deleted: nothing is
// written, but the commit checks that the key does not exist. The lower bits hold the entry's [Marks].
const (
	// flagWasOmitted is set if the commit omits this entry, or would have omitted an earlier entry of the same key.
	flagWasOmitted uint16 = 1 << (13 + iota)
	flagDeleted
	flagInserted
)

// entryRef locates an entry in an arena: the chunk index in the upper 32 bits, and the offset in the lower.
type entryRef uint64

// entry is a decoded arena entry. Its slices point into the arena. The value of a tombstone is empty, or is the
// last value of an inserted key; see [Buffer.LastValue].
type entry struct {
	key, value []byte
	flags      uint16
}

// retained returns the size of the value that a tombstone keeps.
func (e *entry) retained() int {
	if e.flags&flagDeleted == 0 {
		return 0
	}
	return len(e.value)
}

const (
	// entryHeader is the size of the header before each entry, which holds the key length (16 bits), the flags (16
	// bits) and the value length (32 bits).
	entryHeader    = 8
	firstChunkSize = 256
	// smallChunkSize is the size of the first chunk if the first entry fits. That chunk shares one allocation with the
	// chunk list.
	smallChunkSize = firstChunkSize - 24
	maxChunkSize   = 1 << 20
)

// arena is append-only storage for entries. Entries never change or move. Overwritten and rolled-back entries remain,
// because views and borrowed slices may still refer to them, and are freed with the whole arena. A buffer switches to a
// new arena when too little of the old one is live.
type arena struct {
	// chunks holds the memory. A chunk's slice header never changes once added, so a view can share the list while the
	// buffer appends to it.
	chunks [][]byte
	// free is the number of unused bytes in the last chunk.
	free int
	// used is the size of all entries, including overwritten ones.
	used int
	// number distinguishes the arenas of one buffer.
	number int
	// origins lists the entries that a compaction has copied here, by ascending ref. It is nil if the buffer had no
	// savepoint then.
	origins *[]origin
}

// sealed returns a copy of the arena without free space, because a different copy of the same arena may already have
// appended entries there.
func (a *arena) sealed() arena {
	s := *a
	s.chunks, s.free = a.chunks[:len(a.chunks):len(a.chunks)], 0
	return s
}

// append stores an entry.
func (a *arena) append(key, value []byte, flags uint16) entryRef {
	need := entryHeader + len(key) + len(value)
	if a.free < need {
		a.grow(need)
	}
	last := len(a.chunks) - 1
	at := len(a.chunks[last]) - a.free
	c := a.chunks[last][at:]
	binary.LittleEndian.PutUint16(c, uint16(len(key)))
	binary.LittleEndian.PutUint16(c[2:], flags)
	binary.LittleEndian.PutUint32(c[4:], uint32(len(value)))
	copy(c[entryHeader:], key)
	copy(c[entryHeader+len(key):], value)
	a.free -= need
	a.used += need
	return entryRef(last)<<32 | entryRef(at)
}

// grow adds a chunk of at least need bytes, normally twice as large as the previous one.
func (a *arena) grow(need int) {
	size := firstChunkSize
	if n := len(a.chunks); n > 0 {
		size = min(2*max(len(a.chunks[n-1]), firstChunkSize), maxChunkSize)
	} else if need <= smallChunkSize {
		first := new(struct {
			list  [1][]byte
			bytes [smallChunkSize]byte
		})
		first.list[0] = first.bytes[:]
		a.chunks, a.free = first.list[:], smallChunkSize
		return
	}
	size = max(size, need)
	a.chunks = append(a.chunks, make([]byte, size))
	a.free = size
}

// key returns the key of an entry.
func (a *arena) key(r entryRef) []byte {
	c := a.chunks[r>>32][uint32(r):]
	n := entryHeader + int(binary.LittleEndian.Uint16(c))
	return c[entryHeader:n:n]
}

// read returns an entry.
func (a *arena) read(r entryRef) entry {
	c := a.chunks[r>>32][uint32(r):]
	k := entryHeader + int(binary.LittleEndian.Uint16(c))
	v := k + int(binary.LittleEndian.Uint32(c[4:]))
	return entry{key: c[entryHeader:k:k], value: c[k:v:v], flags: binary.LittleEndian.Uint16(c[2:])}
}
