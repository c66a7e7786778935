// Package buffer implements a transaction's write buffer: an ordered map from keys to values and tombstones. It
// supports savepoints, immutable views that can be iterated in both directions while the transaction keeps writing, and
// merging a view with pages read from a snapshot.
//
// The buffer is a plain data structure, not a state machine. It copies keys and values on write. Returned slices are
// borrowed: they never change, and the caller must not modify them.
package buffer

import (
	"cmp"
	"math"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// MaxKeySize is the maximum key length in bytes; client-go also stores key lengths in 16 bits. A store's own limit is
// usually lower (TiKV: max-key-size).
const MaxKeySize = 65535

// maxEntrySize limits the size of a key plus its value regardless of Limits, because value lengths are stored in 32
// bits.
const maxEntrySize = math.MaxInt32

// Limits restricts a transaction's writes. Key limits the length of a key, Entry the size of a key plus its value, and
// Total the size of all entries. Zero means no limit, except for Key, where it means [MaxKeySize].
type Limits struct {
	Key, Entry, Total int
	// EmptyValues lets Put and Insert accept an empty value.
	EmptyValues bool
}

// Refusal is the reason why a buffer rejected an operation. A rejected operation changes nothing.
type Refusal uint8

// The results of buffer operations.
const (
	Accepted Refusal = iota
	KeyEmpty
	KeyTooLarge
	// ValueEmpty: the value is empty, and the limits do not allow that.
	ValueEmpty
	EntryTooLarge
	TxnTooLarge
	// KeyExists: this transaction has already put the key that it tries to insert.
	KeyExists
	// SavepointGone: the savepoint belongs to another transaction, or a rollback or a release has invalidated it.
	SavepointGone
	// NotWritten: only a key with an entry can have marks.
	NotWritten
	// InsertUnchanged: an inserted key cannot be marked as [Unchanged].
	InsertUnchanged
)

// String implements [fmt.Stringer].
func (r Refusal) String() string {
	return enum.Name(r, "Refusal", []string{
		"accepted", "empty key", "key too large", "empty value", "entry too large", "transaction too large",
		"key exists", "savepoint gone", "not written", "inserted and unchanged",
	})
}

// State is the state of a key in a buffer.
type State uint8

// The states of a key.
const (
	// Absent: the transaction has not written the key.
	Absent State = iota
	Present
	Deleted
)

// String implements [fmt.Stringer].
func (s State) String() string {
	return enum.Name(s, "State", []string{"absent", "present", "deleted"})
}

// Buffer is the ordered write buffer of one transaction. It is not safe for concurrent use, except that read-only calls
// may run concurrently. Views are safe for concurrent use. The zero Buffer is empty and has no limits.
type Buffer struct {
	// limits is nil if there are none. It is a pointer so that a transaction's four buffers share the client's limits.
	limits *Limits
	// data is nil until the first write, because most transactions only read, and each has four buffers.
	*data
}

// data holds the contents of a Buffer.
type data struct {
	arena arena
	// tree indexes the current entries. count is their number, and size is their total size in bytes.
	tree        tree
	count, size int
	// retained is the size of the values in tombstones, which size does not include.
	retained int
	// marked is set once an entry has had a mark.
	marked bool
	// slack is the number of bytes of overwritten entries that are tolerated in addition to the live size. 0 means
	// defaultSlack.
	slack int
	// compactedSavepoint is the relocated form of the savepoint whose entries a rollback compacted into the current arena,
	// or nil.
	compactedSavepoint *Savepoint

	// serial is the number of the newest savepoint. invalidated lists the savepoints that rollbacks have invalidated, as
	// disjoint ascending intervals.
	serial      uint64
	invalidated []serialRange
}

// ensureData allocates the buffer's data if needed.
func (b *Buffer) ensureData() {
	if b.data == nil {
		b.data = new(data)
	}
}

// Take returns the buffer's contents and leaves it empty, sharing nothing with the result. It invalidates all
// savepoints.
func (b *Buffer) Take() Buffer {
	full := *b
	if b.data != nil {
		b.data = &data{serial: b.serial, slack: b.slack}
		b.Reset(b.limits)
	}
	return full
}

// Reset empties the buffer and sets its limits, which must not change afterwards. It invalidates all savepoints. Views
// and borrowed slices remain valid.
func (b *Buffer) Reset(limits *Limits) {
	b.limits = limits
	if b.data == nil {
		return
	}
	*b.data = data{serial: b.serial, invalidated: b.invalidated[:0], slack: b.slack}
	if b.serial > 0 {
		b.invalidated = append(b.invalidated, serialRange{0, b.serial})
	}
}

// Put sets a key. If this transaction has inserted the key, the commit still checks that it did not exist before.
func (b *Buffer) Put(key, value []byte) Refusal {
	if b.rejects(value) {
		return ValueEmpty
	}
	return b.Set(key, value)
}

// Set is like [Buffer.Put], but always accepts an empty value. It is for values that were read from a store.
func (b *Buffer) Set(key, value []byte) Refusal { return b.write(key, value, 0) }

func (b *Buffer) rejects(value []byte) bool {
	return len(value) == 0 && (b.limits == nil || !b.limits.EmptyValues)
}

// Insert sets a key that must not exist when the transaction commits. TiKV checks this (Op.Insert in prewrite). The
// check is skipped for a key that the transaction has deleted. A key that the transaction has put cannot be inserted.
func (b *Buffer) Insert(key, value []byte) Refusal {
	if b.rejects(value) {
		return ValueEmpty
	}
	return b.write(key, value, flagInserted)
}

// Delete writes a tombstone. If this transaction has inserted the key, the entry becomes a check that the key does not
// exist.
func (b *Buffer) Delete(key []byte) Refusal { return b.write(key, nil, flagDeleted) }

func (b *Buffer) write(key, value []byte, flags uint16) Refusal {
	var limits Limits
	if b.limits != nil {
		limits = *b.limits
	}
	if r := limits.check(key, value); r != Accepted {
		return r
	}
	b.ensureData()
	var pos position
	b.tree.seek(&b.arena, key, &pos)
	size, retained := b.size+len(key)+len(value), b.retained
	if pos.found {
		old := b.arena.read(pos.ref)
		if flags&flagInserted != 0 && old.flags&flagDeleted == 0 {
			return KeyExists
		}
		flags = flags&flagDeleted | old.flags&flagInserted
		flags |= old.flags & lastingMarks
		size, retained = size-len(old.key)-len(old.value)+old.retained(), retained-old.retained()
		if flags&flagDeleted != 0 && flags&flagInserted != 0 && len(old.value) <= limits.maxRetained()-retained {
			value, retained = old.value, retained+len(old.value)
		}
	}
	if limits.Total > 0 && size > limits.Total && size > b.size {
		return TxnTooLarge
	}
	b.size, b.retained = size, retained
	if !pos.found {
		b.count++
	}
	b.store(key, value, flags, &pos)
	return Accepted
}

// store adds an entry at the position that seek found for its key, and compacts the buffer if it has too much garbage.
func (b *Buffer) store(key, value []byte, flags uint16, pos *position) {
	if e := (entry{flags: flags}); e.omitted() {
		flags |= flagWasOmitted
	}
	b.tree.put(&b.arena, key, b.arena.append(key, value, flags), pos)
	if garbage, limit := b.garbage(); garbage > limit {
		b.compact()
	}
}

// maxRetained returns the limit on the total size of the values in tombstones.
func (l *Limits) maxRetained() int { return cmp.Or(l.Total, defaultSlack) }

const defaultSlack = 1 << 20

// garbage returns the size of the overwritten entries in the arena, and the size above which the buffer is compacted.
func (b *Buffer) garbage() (bytes, limit int) {
	live := b.size + b.retained + b.count*entryHeader
	return b.arena.used - live, live + cmp.Or(b.slack, defaultSlack)
}

// compact copies the live entries to a new arena, so that a transaction's size limit also bounds its memory. The old
// arena stays alive while views, savepoints or borrowed slices refer to it. The amortized cost is one copied byte per
// overwritten byte.
func (b *Buffer) compact() {
	old := b.View()
	b.tree = tree{epoch: b.tree.epoch}
	b.arena, b.compactedSavepoint = arena{number: b.arena.number + 1}, nil
	if b.serial > 0 {
		origins := make([]origin, 0, b.count)
		b.arena.origins = &origins
	}
	for c := old.Ascend(ports.KeyRange{}); c.Valid(); c.Next() {
		e := c.arena.read(c.leaf.refs[c.at])
		var pos position
		b.tree.seek(&b.arena, e.key, &pos)
		ref := b.arena.append(e.key, e.value, e.flags)
		b.tree.put(&b.arena, e.key, ref, &pos)
		if origins := b.arena.origins; origins != nil {
			*origins = append(*origins, origin{ref, c.arena.stampOf(c.leaf.refs[c.at])})
		}
	}
}

func (l *Limits) check(key, value []byte) Refusal {
	entry := len(key) + len(value)
	switch {
	case len(key) == 0:
		return KeyEmpty
	case len(key) > MaxKeySize || l.Key > 0 && len(key) > l.Key:
		return KeyTooLarge
	case entry > maxEntrySize || l.Entry > 0 && entry > l.Entry:
		return EntryTooLarge
	}
	return Accepted
}

// Get returns the transaction's write to the key. The value is nil unless the key is Present.
func (b *Buffer) Get(key []byte) ([]byte, State) {
	if b.data == nil {
		return nil, Absent
	}
	ref, found := b.tree.get(&b.arena, key)
	if !found {
		return nil, Absent
	}
	e := b.arena.read(ref)
	if e.flags&flagDeleted != 0 {
		return nil, Deleted
	}
	return e.value, Present
}

// Inserted reports whether the commit must check that the key does not exist.
func (b *Buffer) Inserted(key []byte) bool {
	e, _ := b.find(key)
	return e.flags&flagInserted != 0
}

// LastValue returns the newest value that the transaction has written to a key, or nil. If the key was inserted, the
// value outlasts its deletion, as long as all such values together fit into [Limits].Total, or into 1 MiB without
// that limit.
func (b *Buffer) LastValue(key []byte) []byte {
	if e, _ := b.find(key); len(e.value) > 0 {
		return e.value
	}
	return nil
}

// Len returns the number of keys written, tombstones included.
func (b *Buffer) Len() int {
	if b.data == nil {
		return 0
	}
	return b.count
}

// Size returns the bytes of all keys and their newest values.
func (b *Buffer) Size() int {
	if b.data == nil {
		return 0
	}
	return b.size
}

// indexBytesPerKey estimates the tree's memory for one key: a head and a ref, in nodes that are two thirds full.
const indexBytesPerKey = 24

// Memory estimates the bytes that the buffer has allocated for its entries, overwritten ones included, and for its
// index. It does not count memory that only views and savepoints refer to.
func (b *Buffer) Memory() int {
	if b.data == nil {
		return 0
	}
	return b.arena.used + b.arena.free + b.count*indexBytesPerKey
}
