package buffer

import "slices"

// Savepoint records a state of a buffer. The buffer can be rolled back to that state any number of times, until a
// rollback to an older savepoint or a release invalidates this savepoint. The zero Savepoint belongs to no buffer. A
// savepoint needs no release, and costs nothing once it is unreferenced.
type Savepoint struct {
	owner       *Buffer
	serial      uint64
	root        *node
	common      []byte
	arena       arena
	count, size int
	retained    int
	// epoch is the tree's epoch for the writes that follow the savepoint.
	epoch uint64
}

// serialRange is the set of savepoints with a serial number in (after, upTo].
type serialRange struct{ after, upTo uint64 }

// Savepoint returns a savepoint for the buffer's current state.
func (b *Buffer) Savepoint() Savepoint {
	b.ensureData()
	b.serial++
	return b.savepointAt(b.serial)
}

// Before reports whether s was taken before other, which must belong to the same buffer.
func (s Savepoint) Before(other Savepoint) bool { return s.serial < other.serial }

func (b *Buffer) savepointAt(serial uint64) Savepoint {
	b.tree.freeze()
	return Savepoint{b, serial, b.tree.root, b.tree.common, b.arena, b.count, b.size, b.retained, b.tree.epoch}
}

// RollbackTo undoes all writes since the savepoint and invalidates all later savepoints. The savepoint itself stays
// valid. RollbackTo returns [SavepointGone] if the savepoint is invalid or belongs to another transaction.
func (b *Buffer) RollbackTo(s Savepoint) Refusal {
	if !b.isValid(s) {
		return SavepointGone
	}
	b.invalidateAfter(s.serial)
	s = b.relocated(s)
	b.tree.root, b.tree.common, b.retained = s.root, s.common, s.retained
	b.count, b.size = s.count, s.size
	if s.arena.number != b.arena.number {
		b.restoreArena(s)
	}
	return Accepted
}

// Release invalidates the savepoint and all later ones, and keeps the writes.
func (b *Buffer) Release(s Savepoint) Refusal {
	if !b.isValid(s) {
		return SavepointGone
	}
	b.invalidateAfter(s.serial - 1)
	return Accepted
}

// ViewAt returns the buffer's contents as they were at a savepoint.
func (b *Buffer) ViewAt(s Savepoint) (View, Refusal) {
	if !b.isValid(s) {
		return View{}, SavepointGone
	}
	return View{s.root, s.common, s.arena, s.count, s.size}, Accepted
}

func (b *Buffer) isValid(s Savepoint) bool {
	return s.owner == b && b.data != nil && !b.isInvalidated(s.serial)
}

// invalidateAfter invalidates the savepoints with a number above serial. It merges intervals that touch, so that a
// series of released savepoints takes no memory.
func (b *Buffer) invalidateAfter(serial uint64) {
	if serial == b.serial {
		return
	}
	for n := len(b.invalidated); n > 0 && b.invalidated[n-1].upTo >= serial; n-- {
		serial, b.invalidated = min(serial, b.invalidated[n-1].after), b.invalidated[:n-1]
	}
	b.invalidated = append(b.invalidated, serialRange{serial, b.serial})
}

// relocated returns the form of a savepoint in the current arena, if a rollback has compacted its entries.
func (b *Buffer) relocated(s Savepoint) Savepoint {
	if b.compactedSavepoint != nil && s.serial == b.compactedSavepoint.serial {
		return *b.compactedSavepoint
	}
	return s
}

// restoreArena switches back to the arena of a savepoint taken before a compaction. Later arena numbers can be reused,
// because their savepoints are invalid. If the arena has much garbage, it is compacted immediately, and only once per
// savepoint. Without this, every following write and rollback would compact the arena again.
func (b *Buffer) restoreArena(s Savepoint) {
	b.arena, b.compactedSavepoint = s.arena.sealed(), nil
	if garbage, limit := b.garbage(); garbage > limit/2 {
		b.compact()
		compacted := b.savepointAt(s.serial)
		b.compactedSavepoint = &compacted
	}
}

func (b *Buffer) isInvalidated(serial uint64) bool {
	at, _ := slices.BinarySearchFunc(b.invalidated, serial, func(i serialRange, serial uint64) int {
		if i.upTo < serial {
			return -1
		}
		return 1
	})
	return at < len(b.invalidated) && b.invalidated[at].after < serial
}
