package buffer

import "github.com/tikvx/tikvx/ports"

// Marks are flags on an entry. The low byte belongs to the application, and the buffer does not interpret it.
type Marks uint16

// The marks that affect the commit. A write of the key clears Unchanged and CheckLate, and keeps all other marks.
const (
	// Unchanged omits the entry from the commit.
	Unchanged Marks = 1 << (8 + iota)
	// Fresh says that the key was absent before the transaction, so that the commit omits a tombstone.
	Fresh
	// CheckLate leaves the existence check of an inserted key to the prewrite.
	CheckLate

	// AllMarks has every valid mark.
	AllMarks = CheckLate<<1 - 1
	// lastingMarks are the marks and flags that an entry keeps when its key is written again.
	lastingMarks = uint16(AllMarks&^(Unchanged|CheckLate)) | flagWasOmitted
)

// Entry is a key's entry in a buffer. Its slices are borrowed.
type Entry struct {
	// Value is nil for a tombstone.
	Key, Value []byte
	Marks      Marks
}

func (e *entry) exported() Entry {
	out := Entry{Key: e.key, Marks: Marks(e.flags) & AllMarks}
	if e.flags&flagDeleted == 0 {
		out.Value = e.value
	}
	return out
}

// omitted reports whether the commit ignores the entry. The tombstone of an inserted key is never omitted, because it
// stands for the insert's existence check.
func (e *entry) omitted() bool {
	return Marks(e.flags)&Unchanged != 0 || Marks(e.flags)&Fresh != 0 && e.flags&(flagDeleted|flagInserted) == flagDeleted
}

// Mark clears and then sets marks of a written key. Both arguments must be within [AllMarks].
func (b *Buffer) Mark(key []byte, set, unset Marks) Refusal {
	if b.data == nil {
		return NotWritten
	}
	var pos position
	b.tree.seek(&b.arena, key, &pos)
	if !pos.found {
		return NotWritten
	}
	old := b.arena.read(pos.ref)
	switch flags := old.flags&^uint16(unset) | uint16(set); {
	case flags&flagInserted != 0 && set&Unchanged != 0:
		return InsertUnchanged
	case flags != old.flags:
		b.marked = true
		b.store(key, old.value, flags, &pos)
	}
	return Accepted
}

func (b *Buffer) find(key []byte) (entry, bool) {
	if b.data == nil {
		return entry{}, false
	}
	ref, found := b.tree.get(&b.arena, key)
	if !found {
		return entry{}, false
	}
	return b.arena.read(ref), true
}

// Entry returns the entry of a key, and false if the transaction has not written the key.
func (b *Buffer) Entry(key []byte) (Entry, bool) {
	e, found := b.find(key)
	return e.exported(), found
}

// Commits reports whether the key has an entry that the commit does not omit.
func (b *Buffer) Commits(key []byte) bool {
	e, found := b.find(key)
	return found && !e.omitted()
}

// WasOmitted reports whether the key has, or once had, an entry that the commit omits. Such an entry claims to equal
// the stored version, so later writes of the key may depend on that version. Only a rollback to a savepoint resets the
// result.
func (b *Buffer) WasOmitted(key []byte) bool {
	e, _ := b.find(key)
	return e.flags&flagWasOmitted != 0
}

// CommitsNothing reports whether the buffer is empty, or the commit omits all its entries.
func (b *Buffer) CommitsNothing() bool {
	if b.Len() == 0 || !b.marked {
		return b.Len() == 0
	}
	view := b.View()
	c := view.Ascend(ports.KeyRange{})
	return !c.SkipOmitted()
}

// Entry returns the cursor's entry.
func (c *Cursor) Entry() Entry {
	e := c.arena.read(c.leaf.refs[c.at])
	return e.exported()
}

// Omitted reports whether the commit omits the cursor's entry.
func (c *Cursor) Omitted() bool {
	e := c.arena.read(c.leaf.refs[c.at])
	return e.omitted()
}

// SkipOmitted moves past the entries that the commit omits, and reports whether the cursor is still valid. It may be
// called on an invalid cursor.
func (c *Cursor) SkipOmitted() bool {
	for ; c.Valid(); c.Next() {
		if e := c.arena.read(c.leaf.refs[c.at]); !e.omitted() {
			return true
		}
	}
	return false
}
