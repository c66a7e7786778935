package mvcc

// arena allocates an engine's byte strings from shared blocks, since the strings are immutable and rarely freed. Blocks
// start small, because the model checker copies engines with only a few keys.
type arena struct {
	// separate gives each string, entry and write record an allocation of its own. In a shared block, a single remaining
	// key would keep up to maxBlockSize bytes of dropped versions in memory.
	separate bool
	block    []byte
	// entries and writes provide each new key's entry and the space for its first write record.
	entries slab[entry[columns]]
	writes  slab[Write]
}

// slab allocates zero values of T in batches.
type slab[T any] struct {
	free []T
	size int
}

const maxSlabSize = 32

// AllocateSeparately makes the engine stop sharing allocations between keys, so that [Engine.Collect] frees the memory
// of every record that it drops.
func (e *Engine) AllocateSeparately() { e.arena = arena{separate: true} }

// alloc returns a slice with length and capacity 1.
func (s *slab[T]) alloc(separate bool) []T {
	if separate {
		return make([]T, 1)
	}
	if len(s.free) == 0 {
		s.size = min(max(1, 2*s.size), maxSlabSize)
		s.free = make([]T, s.size)
	}
	first := s.free[:1:1]
	s.free = s.free[1:]
	return first
}

const maxBlockSize = 1 << 14

// clone copies b into the arena. It returns nil for nil.
func (a *arena) clone(b []byte) []byte {
	if b == nil {
		return nil
	}
	if a.separate {
		return append(make([]byte, 0, len(b)), b...)
	}
	if len(b) > cap(a.block)-len(a.block) {
		a.block = make([]byte, 0, max(len(b), min(2*cap(a.block), maxBlockSize)))
	}
	start := len(a.block)
	a.block = append(a.block, b...)
	return a.block[start:len(a.block):len(a.block)]
}

func (a *arena) cloneAll(list [][]byte) [][]byte {
	var copies [][]byte
	for _, b := range list {
		copies = append(copies, a.clone(b))
	}
	return copies
}
