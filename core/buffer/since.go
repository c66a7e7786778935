package buffer

import (
	"cmp"
	"slices"
)

// stamp orders the entries of a buffer by the time of their writes: arenas are numbered in the order of their creation,
// and each arena is append-only.
type stamp struct {
	arena int
	ref   entryRef
}

func (s stamp) before(other stamp) bool {
	return cmp.Or(cmp.Compare(s.arena, other.arena), cmp.Compare(s.ref, other.ref)) < 0
}

// origin is the stamp of an entry that a compaction has copied to ref.
type origin struct {
	ref     entryRef
	written stamp
}

// end returns a stamp that is after those of all entries, and not after that of any later entry.
func (a *arena) end() stamp {
	last := len(a.chunks) - 1
	if last < 0 {
		return stamp{arena: a.number}
	}
	return stamp{a.number, entryRef(last)<<32 | entryRef(len(a.chunks[last])-a.free)}
}

func (a *arena) stampOf(ref entryRef) stamp {
	if a.origins != nil {
		list := *a.origins
		if i, found := slices.BinarySearchFunc(list, ref, func(o origin, r entryRef) int {
			return cmp.Compare(o.ref, r)
		}); found {
			return list[i].written
		}
	}
	return stamp{a.number, ref}
}

// Changes is an immutable snapshot of the entries that were written or marked since a savepoint. It is safe for
// concurrent use.
type Changes struct {
	view View
	// since is the end of the arena at the savepoint. Nodes of an epoch below epoch have not changed since then.
	since stamp
	epoch uint64
}

// Since returns the current entries of the keys that were written or marked since a savepoint.
func (b *Buffer) Since(s Savepoint) (Changes, Refusal) {
	if !b.isValid(s) {
		return Changes{}, SavepointGone
	}
	s = b.relocated(s)
	return Changes{view: b.View(), since: s.arena.end(), epoch: s.epoch}, Accepted
}

// All calls yield for each entry in key order, until yield returns false. Its time depends on the number of changes,
// and not on the size of the buffer, unless the buffer was compacted since the savepoint.
func (c *Changes) All(yield func(Entry) bool) { c.visit(c.view.root, yield) }

func (c *Changes) visit(n *node, yield func(Entry) bool) bool {
	switch {
	case n == nil || n.epoch < c.epoch:
	case n.children != nil:
		for _, child := range n.children[:n.n+1] {
			if !c.visit(child, yield) {
				return false
			}
		}
	default:
		for _, ref := range n.refs[:n.n] {
			if c.view.arena.stampOf(ref).before(c.since) {
				continue
			}
			if e := c.view.arena.read(ref); !yield(e.exported()) {
				return false
			}
		}
	}
	return true
}
