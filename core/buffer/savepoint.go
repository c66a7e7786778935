package buffer

import "slices"

// Savepoint is a moment of a buffer to which it can be rolled back, any number of
// times, until a rollback to an older savepoint undoes it. The zero Savepoint
// belongs to no buffer. A savepoint that is no longer referred to costs nothing.
type Savepoint struct {
	owner       *Buffer
	serial      uint64
	root        *node
	common      []byte
	arena       arena
	count, size int
}

// interval is the savepoints after the one numbered after, up to the one numbered
// upTo.
type interval struct{ after, upTo uint64 }

// Savepoint returns the present moment.
func (b *Buffer) Savepoint() Savepoint {
	b.fill()
	b.serial++
	return b.present(b.serial)
}

// Before reports whether s was taken before a savepoint of the same buffer.
func (s Savepoint) Before(other Savepoint) bool { return s.serial < other.serial }

func (b *Buffer) present(serial uint64) Savepoint {
	b.tree.freeze()
	return Savepoint{b, serial, b.tree.root, b.tree.common, b.arena, b.count, b.size}
}

// RollbackTo undoes everything written since the savepoint, and every savepoint
// taken since; the savepoint itself stays. It is [SavepointGone] when it was
// undone itself or belongs to another transaction.
func (b *Buffer) RollbackTo(s Savepoint) Refusal {
	if s.owner != b || b.data == nil || b.undone(s.serial) {
		return SavepointGone
	}
	for len(b.gone) > 0 && b.gone[len(b.gone)-1].after >= s.serial {
		b.gone = b.gone[:len(b.gone)-1]
	}
	if s.serial < b.serial {
		b.gone = append(b.gone, interval{s.serial, b.serial})
	}
	if b.moved != nil && s.serial == b.moved.serial {
		s = *b.moved
	}
	b.tree.root, b.tree.common = s.root, s.common
	b.count, b.size = s.count, s.size
	if s.arena.number != b.arena.number {
		b.goBack(s)
	}
	return Accepted
}

// goBack returns to the arena of a savepoint, which was left since. Its number is free:
// savepoints of later arenas are undone. When much of it is unused, the entries move at
// once, and only once for the savepoint: else each write that follows, and is rolled
// back, would move them all.
func (b *Buffer) goBack(s Savepoint) {
	b.arena, b.moved = s.arena.sealed(), nil
	if unused, most := b.unused(); unused > most/2 {
		b.compact()
		moved := b.present(s.serial)
		b.moved = &moved
	}
}

func (b *Buffer) undone(serial uint64) bool {
	at, _ := slices.BinarySearchFunc(b.gone, serial, func(i interval, serial uint64) int {
		if i.upTo < serial {
			return -1
		}
		return 1
	})
	return at < len(b.gone) && b.gone[at].after < serial
}
