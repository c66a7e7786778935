package buffer

import "slices"

// Savepoint records a state of a buffer. The buffer can be rolled back to that state any number of times, until a
// rollback to an older savepoint invalidates this savepoint. The zero Savepoint belongs to no buffer. A savepoint needs
// no release, and costs nothing once it is unreferenced.
type Savepoint struct {
	owner       *Buffer
	serial      uint64
	root        *node
	common      []byte
	arena       arena
	count, size int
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
	return Savepoint{b, serial, b.tree.root, b.tree.common, b.arena, b.count, b.size}
}

// RollbackTo undoes all writes since the savepoint and invalidates all later savepoints. The savepoint itself stays
// valid. RollbackTo returns [SavepointGone] if the savepoint is invalid or belongs to another transaction.
func (b *Buffer) RollbackTo(s Savepoint) Refusal {
	if s.owner != b || b.data == nil || b.isInvalidated(s.serial) {
		return SavepointGone
	}
	for len(b.invalidated) > 0 && b.invalidated[len(b.invalidated)-1].after >= s.serial {
		b.invalidated = b.invalidated[:len(b.invalidated)-1]
	}
	if s.serial < b.serial {
		b.invalidated = append(b.invalidated, serialRange{s.serial, b.serial})
	}
	if b.compactedSavepoint != nil && s.serial == b.compactedSavepoint.serial {
		s = *b.compactedSavepoint
	}
	b.tree.root, b.tree.common = s.root, s.common
	b.count, b.size = s.count, s.size
	if s.arena.number != b.arena.number {
		b.restoreArena(s)
	}
	return Accepted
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
