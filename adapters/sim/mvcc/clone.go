package mvcc

import (
	"encoding/binary"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Clone returns a copy-on-write copy of the engine. Both engines share the data that neither has modified.
func (e *Engine) Clone() *Engine {
	c := &Engine{
		TiKV85: e.TiKV85, hadMemoryLocks: e.hadMemoryLocks, keys: e.keys.clone(), supersededAt: slices.Clip(e.supersededAt),
		intactFrom: e.intactFrom, LongValuesInRawScans: e.LongValuesInRawScans, tombstones: e.tombstones.clone(),
		SharedHolderLimit: e.SharedHolderLimit,
	}
	for i := range e.raw {
		c.raw[i] = e.raw[i].clone()
	}
	return c
}

// owner marks the entries that one map may modify in place. Owners are compared by address.
type owner struct{ _ byte }

// clone returns a copy-on-write copy of the map. Afterwards both maps must modify entries only through mutable.
func (o *orderedMap[T]) clone() orderedMap[T] {
	if o.size == 0 {
		return orderedMap[T]{}
	}
	if !o.listShared {
		o.listShared = true
	}
	return orderedMap[T]{chunks: o.chunks, size: o.size, listShared: true}
}

// unshare must be called before each modification. If the map still shares its chunk list with a clone, unshare copies
// the list and marks every chunk as shared.
func (o *orderedMap[T]) unshare() {
	if !o.listShared {
		return
	}
	o.listShared, o.owner, o.chunks, o.chunkShared = false, new(owner), slices.Clone(o.chunks), make([]bool, len(o.chunks))
	for i := range o.chunkShared {
		o.chunkShared[i] = true
	}
}

// mutableSlots returns the slots of chunk i for modification. It copies them first if they are shared.
func (o *orderedMap[T]) mutableSlots(i int) []slot[T] {
	c := &o.chunks[i]
	if o.chunkShared != nil && o.chunkShared[i] {
		c.slots, o.chunkShared[i] = slices.Clone(c.slots), false
	}
	return c.slots
}

// mutable returns a modifiable version of e, which must be in the map. A shared entry is replaced by a copy.
func (o *orderedMap[T]) mutable(e *entry[T], cloneValue func(T) T) *entry[T] {
	o.unshare()
	if e.owner == o.owner {
		return e
	}
	at, _ := o.seek(e.key)
	if current := o.at(at); current.owner == o.owner {
		return current
	}
	copied := &entry[T]{key: e.key, value: cloneValue(e.value), inMap: true, owner: o.owner}
	slots := o.mutableSlots(at.chunk)
	slots[at.index].entry = copied
	o.chunks[at.chunk] = chunkOf(slots)
	o.cache(slots[at.index], e.key)
	return copied
}

// mutable returns a modifiable version of a key's entry.
func (e *Engine) mutable(at *entry[columns]) *entry[columns] {
	return e.keys.mutable(at, columns.clone)
}

func (c columns) clone() columns {
	if c.lock != nil {
		lock := *c.lock
		c.lock = &lock
	}
	c.writes = slices.Clone(c.writes)
	return c
}

// AppendState appends an encoding of the transactional data. Two engines have equal encodings if and only if all
// commands have the same results on both.
func (e *Engine) AppendState(dst []byte) []byte {
	e.Walk(func(key []byte, lock *Lock, writes []Write) bool {
		if lock == nil && len(writes) == 0 {
			return true
		}
		dst = appendBytes(dst, key)
		dst = appendFlags(dst, lock != nil)
		if lock != nil {
			dst = lock.appendState(dst)
		}
		dst = binary.AppendUvarint(dst, uint64(len(writes)))
		for i := range writes {
			dst = writes[i].appendState(dst)
		}
		return true
	})
	return dst
}

func (l *Lock) appendState(dst []byte) []byte {
	dst = append(dst, byte(l.Kind))
	dst = appendBytes(dst, l.Primary)
	dst = appendTimestamps(dst, l.StartTS, l.ForUpdateTS, l.MinCommitTS)
	dst = binary.AppendUvarint(dst, l.TTL)
	dst = binary.AppendUvarint(dst, l.TxnSize)
	dst = binary.AppendUvarint(dst, l.generation)
	dst = appendBytes(dst, l.Value)
	dst = appendFlags(dst, l.AsyncCommit, l.WithConflict, l.inMemory, l.ShrinkOnly(), l.filtered)
	dst = binary.AppendUvarint(dst, uint64(len(l.Shared())))
	for i := range l.Shared() {
		dst = l.Shared()[i].appendState(dst)
	}
	dst = binary.AppendUvarint(dst, uint64(len(l.Secondaries)))
	for _, key := range l.Secondaries {
		dst = appendBytes(dst, key)
	}
	dst = binary.AppendUvarint(dst, uint64(len(l.rollbacks)))
	return appendTimestamps(dst, l.rollbacks...)
}

func (w *Write) appendState(dst []byte) []byte {
	dst = append(dst, byte(w.Kind))
	dst = appendTimestamps(dst, w.CommitTS, w.StartTS, w.gcFence)
	dst = appendBytes(dst, w.Value)
	return appendFlags(dst, w.Protected, w.OverlappedRollback, w.hasGCFence, w.filtered)
}

func appendBytes(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

func appendTimestamps(dst []byte, list ...ports.Timestamp) []byte {
	for _, ts := range list {
		dst = binary.AppendUvarint(dst, uint64(ts))
	}
	return dst
}

func appendFlags(dst []byte, flags ...bool) []byte {
	for _, f := range flags {
		b := byte(0)
		if f {
			b = 1
		}
		dst = append(dst, b)
	}
	return dst
}
