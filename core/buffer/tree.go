package buffer

import (
	"bytes"
	"encoding/binary"
)

// The tree is a B+tree over an arena, optimized for many keys with long common prefixes. For each key, a node stores
// its entryRef and its head: the eight bytes after the prefix shared by all keys in the node's range. A search compares
// heads as integers in one array, and reads a key only if the heads are equal.
//
//	root      heads  ▸ children              separators: the smallest key right of them
//	            │
//	leaves    heads, refs ──▶ arena: key, value, flags
//
// A node's shared prefix follows from the two separators around it, so a search need not check it on the way down.
// Nodes on the left and right edges lack a separator, so their prefix is the prefix of the whole tree (tree.common).
//
// Nodes are copy-on-write: a node from an older epoch is copied before it is changed. A view or a savepoint is
// therefore just an old root. Keys are never removed.

// nodeCap is the number of keys in a full node. A tree's first node has room for only firstNodeCap keys, which is
// enough for most transactions, and is replaced when it is full.
const (
	nodeCap      = 32
	firstNodeCap = 4
)

// distinctBits is the threshold for recomputing the heads of a split node. If all heads share this many leading bits,
// they distinguish too few keys. Recomputing reads every key of the node.
const distinctBits = 32

// maxDepth is an upper bound on the tree's height. Nodes other than those on the edges are at least half full, so 10
// levels hold more than 2³⁷ keys.
const maxDepth = 10

type node struct {
	// children has one more element in use than the node has keys. It is nil in leaves.
	children *[nodeCap + 1]*node
	// epoch is the tree's epoch when the node was created.
	epoch uint64
	// prefixLen is the length of the prefix shared by all keys in the node's range.
	prefixLen int
	n         int
	// heads and refs share the node's allocation. Their length is the node's capacity.
	heads []uint64
	refs  []entryRef
}

// newNode returns an empty node. capacity must be nodeCap or firstNodeCap.
func newNode(capacity int, epoch uint64, prefixLen int) *node {
	var n *node
	if capacity == firstNodeCap {
		m := new(struct {
			node
			heads [firstNodeCap]uint64
			refs  [firstNodeCap]entryRef
		})
		n, m.node.heads, m.node.refs = &m.node, m.heads[:], m.refs[:]
	} else {
		m := new(struct {
			node
			heads [nodeCap]uint64
			refs  [nodeCap]entryRef
		})
		n, m.node.heads, m.node.refs = &m.node, m.heads[:], m.refs[:]
	}
	n.epoch, n.prefixLen = epoch, prefixLen
	return n
}

// clone returns a copy of the node for an epoch.
func (n *node) clone(capacity int, epoch uint64) *node {
	c := newNode(capacity, epoch, n.prefixLen)
	c.n = n.n
	copy(c.heads, n.heads[:n.n])
	copy(c.refs, n.refs[:n.n])
	if n.children != nil {
		children := *n.children
		c.children = &children
	}
	return c
}

type tree struct {
	root   *node
	common []byte
	epoch  uint64
}

// pathStep is one level of a search path: a node, and the index of the child taken or of the entry in a leaf.
type pathStep struct {
	node *node
	at   int
}

// position is the result of a search: the path from the root to the first entry that is not less than the key.
type position struct {
	path  [maxDepth]pathStep
	depth int
	found bool
	ref   entryRef
}

// head returns the eight bytes of key after the first prefixLen bytes, padded with zeros.
func head(key []byte, prefixLen int) uint64 {
	if len(key) >= prefixLen+8 {
		return binary.BigEndian.Uint64(key[prefixLen:])
	}
	var b [8]byte
	copy(b[:], key[min(prefixLen, len(key)):])
	return binary.BigEndian.Uint64(b[:])
}

// search returns the index of the first key that is not less than key, and whether it is equal.
func (n *node) search(a *arena, key []byte) (int, bool) {
	h := head(key, n.prefixLen)
	heads, lo, rest := n.heads, 0, n.n
	for rest > 0 {
		half := rest >> 1
		if heads[lo+half] < h {
			lo += half + 1
			rest -= half + 1
		} else {
			rest = half
		}
	}
	if lo == n.n || heads[lo] != h {
		return lo, false
	}
	switch order := bytes.Compare(a.key(n.refs[lo])[n.prefixLen:], key[n.prefixLen:]); {
	case order == 0:
		return lo, true
	case order > 0:
		return lo, false
	}
	return n.searchKeys(a, key, h, lo+1)
}

// searchKeys continues a search from index lo, comparing full keys where the heads equal h. All keys before lo are less
// than key.
func (n *node) searchKeys(a *arena, key []byte, h uint64, lo int) (int, bool) {
	for hi := n.n; lo < hi; {
		m := int(uint(lo+hi) >> 1)
		order := 1
		if n.heads[m] == h {
			order = bytes.Compare(a.key(n.refs[m])[n.prefixLen:], key[n.prefixLen:])
		}
		switch {
		case order == 0:
			return m, true
		case order < 0:
			lo = m + 1
		default:
			hi = m
		}
	}
	return lo, false
}

// child returns the index of the child whose range contains key.
func (n *node) child(a *arena, key []byte) int {
	at, equal := n.search(a, key)
	if equal {
		at++
	}
	return at
}

func (t *tree) get(a *arena, key []byte) (entryRef, bool) {
	n := t.root
	if n == nil || !bytes.HasPrefix(key, t.common) {
		return 0, false
	}
	for n.children != nil {
		n = n.children[n.child(a, key)]
	}
	at, found := n.search(a, key)
	if !found {
		return 0, false
	}
	return n.refs[at], true
}

// seek finds the position of a key that is about to be put. It first shortens the tree's common prefix if the key does
// not have it.
func (t *tree) seek(a *arena, key []byte, s *position) {
	if t.root == nil {
		return
	}
	if !bytes.HasPrefix(key, t.common) {
		t.shortenPrefix(a, commonPrefixLen(key, t.common))
	}
	n := t.root
	for n.children != nil {
		at := n.child(a, key)
		s.path[s.depth] = pathStep{n, at}
		s.depth++
		n = n.children[at]
	}
	at, found := n.search(a, key)
	s.path[s.depth] = pathStep{n, at}
	s.depth++
	if found {
		s.found, s.ref = true, n.refs[at]
	}
}

// commonPrefixLen returns the length of the longest common prefix.
func commonPrefixLen(a, b []byte) int {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return i
		}
	}
	return n
}

// shortenPrefix truncates the tree's common prefix to n bytes. It recomputes the heads (the cached key bytes after the
// prefix) in the nodes on the leftmost and rightmost paths.
func (t *tree) shortenPrefix(a *arena, n int) {
	t.common = t.common[:n:n]
	t.root = t.mutable(t.root)
	t.root.recomputeHeads(a, n)
	for left := t.root; left.children != nil; left = left.children[0] {
		left.children[0] = t.mutable(left.children[0])
		left.children[0].recomputeHeads(a, n)
	}
	for right := t.root; right.children != nil; right = right.children[right.n] {
		right.children[right.n] = t.mutable(right.children[right.n])
		right.children[right.n].recomputeHeads(a, n)
	}
}

// recomputeHeads sets the node's prefix length and computes its heads again.
func (n *node) recomputeHeads(a *arena, prefixLen int) {
	n.prefixLen = prefixLen
	for i := range n.n {
		n.heads[i] = head(a.key(n.refs[i]), prefixLen)
	}
}

// mutable returns n if it belongs to the current epoch, and otherwise a copy of n in the current epoch.
func (t *tree) mutable(n *node) *node {
	if n.epoch == t.epoch {
		return n
	}
	return n.clone(len(n.refs), t.epoch)
}

// freeze makes all existing nodes immutable.
func (t *tree) freeze() { t.epoch++ }

// put stores an entry at the position that seek found for its key.
func (t *tree) put(a *arena, key []byte, r entryRef, s *position) {
	if t.root == nil {
		t.common = a.key(r)
		t.root = newNode(firstNodeCap, t.epoch, len(t.common))
		t.root.n, t.root.refs[0] = 1, r
		return
	}
	t.makePathMutable(s)
	leaf := &s.path[s.depth-1]
	if s.found {
		leaf.node.refs[leaf.at] = r
		return
	}
	switch leaf.node.n {
	case nodeCap:
		t.makeRoom(a, s, r)
		leaf = &s.path[s.depth-1]
	case len(leaf.node.refs): // the small first node, which is the root, is full
		t.root = leaf.node.clone(nodeCap, t.epoch)
		leaf.node = t.root
	}
	leaf.node.insert(leaf.at, head(key, leaf.node.prefixLen), r)
}

// makePathMutable replaces the frozen nodes on the path with copies.
func (t *tree) makePathMutable(s *position) {
	t.root = t.mutable(t.root)
	s.path[0].node = t.root
	for i := 1; i < s.depth; i++ {
		parent := s.path[i-1]
		n := t.mutable(parent.node.children[parent.at])
		parent.node.children[parent.at] = n
		s.path[i].node = n
	}
}

// insert puts a key into a node that is not full.
func (n *node) insert(at int, head uint64, r entryRef) {
	copy(n.heads[at+1:n.n+1], n.heads[at:n.n])
	copy(n.refs[at+1:n.n+1], n.refs[at:n.n])
	n.heads[at], n.refs[at] = head, r
	n.n++
}

// makeRoom splits the full nodes at the bottom of the path. It works top-down, so that each parent has room for the new
// separator. r is the entry being inserted.
func (t *tree) makeRoom(a *arena, s *position, r entryRef) {
	top := s.depth - 1
	for top > 0 && s.path[top-1].node.n == nodeCap {
		top--
	}
	if top == 0 {
		old := t.root
		t.root = newNode(nodeCap, t.epoch, len(t.common))
		t.root.children = &[nodeCap + 1]*node{old}
		copy(s.path[1:], s.path[:s.depth])
		s.path[0] = pathStep{t.root, 0}
		s.depth++
		top = 1
	}
	for d := top; d < s.depth; d++ {
		t.split(a, s, d, r)
	}
}

// split halves the full node at depth d of the path, and moves the path to the half that the key belongs in. If the key
// is appended or prepended at an edge of the tree, the split leaves a full node instead, so that sequential writes fill
// nodes completely.
func (t *tree) split(a *arena, s *position, d int, r entryRef) {
	n, at := s.path[d].node, s.path[d].at
	right := newNode(nodeCap, t.epoch, n.prefixLen)
	low, high, lowest, highest := s.fences(d)
	m := nodeCap / 2
	var sep entryRef
	if n.children == nil {
		switch {
		case highest && at == nodeCap:
			m, sep = nodeCap, r
		case lowest && at == 0:
			m = 0
		}
		if m < nodeCap {
			sep = n.refs[m]
		}
		right.n = copy(right.refs, n.refs[m:])
		copy(right.heads, n.heads[m:])
	} else {
		switch {
		case highest && at == nodeCap:
			m = nodeCap - 1
		case lowest && at == 0:
			m = 0
		}
		sep = n.refs[m]
		right.n = copy(right.refs, n.refs[m+1:])
		copy(right.heads, n.heads[m+1:])
		right.children = new([nodeCap + 1]*node)
		copy(right.children[:], n.children[m+1:])
		clear(n.children[m+1:])
	}
	n.n = m
	if !lowest {
		n.extendPrefix(a, low, sep)
	}
	if !highest {
		right.extendPrefix(a, sep, high)
	}

	parent := &s.path[d-1]
	parent.node.insertChild(parent.at, head(a.key(sep), parent.node.prefixLen), sep, right)
	if at > m || m == nodeCap {
		parent.at++
		if n.children == nil {
			at -= m
		} else {
			at -= m + 1
		}
		s.path[d] = pathStep{right, at}
	}
}

// insertChild puts a separator and the child to its right into a node that is not full.
func (n *node) insertChild(at int, head uint64, sep entryRef, child *node) {
	copy(n.children[at+2:n.n+2], n.children[at+1:n.n+1])
	n.children[at+1] = child
	n.insert(at, head, sep)
}

// fences returns the separators around the node at depth d of the path. lowest or highest is true if the node is on
// that edge of the tree and has no such separator.
func (s *position) fences(d int) (low, high entryRef, lowest, highest bool) {
	lowest, highest = true, true
	for i := d - 1; i >= 0 && (lowest || highest); i-- {
		n, at := s.path[i].node, s.path[i].at
		if lowest && at > 0 {
			low, lowest = n.refs[at-1], false
		}
		if highest && at < n.n {
			high, highest = n.refs[at], false
		}
	}
	return low, high, lowest, highest
}

// extendPrefix recomputes the node's heads after the common prefix of the separators low and high, if the current heads
// distinguish too few keys.
func (n *node) extendPrefix(a *arena, low, high entryRef) {
	if (n.heads[0]^n.heads[n.n-1])>>(64-distinctBits) == 0 {
		n.recomputeHeads(a, commonPrefixLen(a.key(low), a.key(high)))
	}
}
