package buffer

import (
	"bytes"

	"github.com/tikvx/tikvx/ports"
)

// View is an immutable snapshot of a buffer. It is safe for concurrent use. The zero View is empty.
type View struct {
	root        *node
	common      []byte
	arena       arena
	count, size int
}

// View returns a snapshot of the buffer's current contents.
func (b *Buffer) View() View {
	if b.data == nil {
		return View{}
	}
	b.tree.freeze()
	return View{b.tree.root, b.tree.common, b.arena, b.count, b.size}
}

// Len returns the number of entries, tombstones included.
func (v *View) Len() int { return v.count }

// Size returns the bytes of all keys and values.
func (v *View) Size() int { return v.size }

// Has reports whether a key has an entry, which may be a tombstone.
func (v *View) Has(key []byte) bool {
	c := v.Ascend(ports.KeyRange{Start: key})
	return c.Valid() && bytes.Equal(c.Key(), key)
}

// Get is like [Buffer.Get].
func (v *View) Get(key []byte) ([]byte, State) {
	switch c := v.Ascend(ports.KeyRange{Start: key}); {
	case !c.Valid() || !bytes.Equal(c.Key(), key):
		return nil, Absent
	case c.Deleted():
		return nil, Deleted
	default:
		return c.Value(), Present
	}
}

// Ascend returns a cursor at the first entry of the range, for ascending keys.
func (v *View) Ascend(rng ports.KeyRange) (c Cursor) {
	c.arena = v.arena
	if v.root == nil || rng.Empty() {
		return c
	}
	c.last = c.path[v.seek(rng.End, true, &c.path)]
	c.last.at--
	c.leafDepth = v.seek(rng.Start, false, &c.path)
	c.enterLeaf()
	return c
}

// Descend returns a cursor at the last entry of the range, for descending keys.
func (v *View) Descend(rng ports.KeyRange) Cursor {
	c := Cursor{arena: v.arena, descending: true}
	if v.root == nil || rng.Empty() {
		return c
	}
	var end [maxDepth]pathStep
	c.last = end[v.seek(rng.Start, false, &end)]
	c.leafDepth = v.seek(rng.End, true, &c.path)
	c.path[c.leafDepth].at--
	c.enterLeaf()
	return c
}

// seek fills in the path to the first entry that is not less than key, and returns the leaf's depth. The index in the
// leaf may be one past its last entry. An empty key means the end of the tree if toEnd is true, and the start
// otherwise.
func (v *View) seek(key []byte, toEnd bool, path *[maxDepth]pathStep) int {
	inside := len(key) > 0 && bytes.HasPrefix(key, v.common)
	if len(key) > 0 && !inside {
		// The key lacks the common prefix, so it is less than or greater than all keys.
		toEnd = bytes.Compare(key, v.common) > 0
	}
	n := v.root
	for depth := 0; ; depth++ {
		at := 0
		switch {
		case inside && n.children != nil:
			at = n.child(&v.arena, key)
		case inside:
			at, _ = n.search(&v.arena, key)
		case toEnd:
			at = n.n
		}
		path[depth] = pathStep{n, at}
		if n.children == nil {
			return depth
		}
		n = n.children[at]
	}
}

// Cursor iterates over the entries of a view in one direction. It is not safe for concurrent use. A copy of a Cursor is
// independent of the original.
type Cursor struct {
	arena      arena
	descending bool
	path       [maxDepth]pathStep
	// leafDepth is the index of the leaf in path.
	leafDepth int
	// last is the final position of the iteration. Its index may lie just outside its leaf, in which case no entry of that
	// leaf is visited.
	last pathStep
	// leaf and at are the current position, and stop is the last index to visit in the leaf. The cursor is valid while
	// leaf is not nil.
	leaf     *node
	at, stop int
}

// enterLeaf makes the leaf at the end of the path current. It moves on to the next leaf if the position lies outside
// the leaf's entries.
func (c *Cursor) enterLeaf() {
	for {
		s := c.path[c.leafDepth]
		c.leaf, c.at = s.node, s.at
		switch {
		case c.leaf == c.last.node:
			c.stop = c.last.at
		case c.descending:
			c.stop = 0
		default:
			c.stop = c.leaf.n - 1
		}
		if c.descending && c.at >= c.stop || !c.descending && c.at <= c.stop {
			return
		}
		if c.leaf == c.last.node {
			c.leaf = nil
			return
		}
		c.advancePath()
	}
}

// advancePath moves the path to the adjacent leaf. The cursor must not be in its last leaf.
func (c *Cursor) advancePath() {
	d := c.leafDepth - 1
	for c.descending && c.path[d].at == 0 || !c.descending && c.path[d].at == c.path[d].node.n {
		d--
	}
	if c.descending {
		c.path[d].at--
	} else {
		c.path[d].at++
	}
	for ; d < c.leafDepth; d++ {
		n := c.path[d].node.children[c.path[d].at]
		at := 0
		if c.descending {
			at = n.n
			if n.children == nil {
				at--
			}
		}
		c.path[d+1] = pathStep{n, at}
	}
}

// Valid reports whether the cursor is at an entry. The other methods require a valid cursor.
func (c *Cursor) Valid() bool { return c.leaf != nil }

// Next moves to the next entry in the cursor's direction.
func (c *Cursor) Next() {
	if c.at == c.stop {
		c.leaveLeaf()
		return
	}
	if c.descending {
		c.at--
	} else {
		c.at++
	}
}

// leaveLeaf moves to the next leaf, or ends the iteration.
func (c *Cursor) leaveLeaf() {
	if c.leaf == c.last.node {
		c.leaf = nil
		return
	}
	c.advancePath()
	c.enterLeaf()
}

// Key returns the entry's key.
func (c *Cursor) Key() []byte { return c.arena.key(c.leaf.refs[c.at]) }

// Value returns the entry's value, nil for a tombstone.
func (c *Cursor) Value() []byte {
	e := c.arena.read(c.leaf.refs[c.at])
	if e.flags&flagDeleted != 0 {
		return nil
	}
	return e.value
}

// Deleted reports whether the entry is a tombstone.
func (c *Cursor) Deleted() bool {
	return c.arena.read(c.leaf.refs[c.at]).flags&flagDeleted != 0
}

// Inserted reports whether the key must not exist when the transaction commits. For such a key, a tombstone is only
// that check and deletes nothing.
func (c *Cursor) Inserted() bool {
	return c.arena.read(c.leaf.refs[c.at]).flags&flagInserted != 0
}
