package mvcc

import (
	"encoding/binary"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Clone returns a copy, at little cost: what neither of the engines changes stays in the memory of both.
func (e *Engine) Clone() *Engine {
	c := &Engine{memory: e.memory, keys: e.keys.clone(), outdated: slices.Clip(e.outdated)}
	for i := range e.raw {
		c.raw[i] = e.raw[i].clone()
	}
	return c
}

// owner is an identity.
type owner struct{ _ byte }

// clone returns a copy of the map. From now on, entries are changed through own only.
func (o *ordered[T]) clone() ordered[T] {
	if o.size == 0 {
		return ordered[T]{}
	}
	if !o.undivided {
		o.undivided = true
	}
	return ordered[T]{chunks: o.chunks, size: o.size, undivided: true}
}

// divide comes before each change: a map that shares all of its chunks gets a list of its own, in which all are lent.
func (o *ordered[T]) divide() {
	if !o.undivided {
		return
	}
	o.undivided, o.owner, o.chunks, o.lent = false, new(owner), slices.Clone(o.chunks), make([]bool, len(o.chunks))
	for i := range o.lent {
		o.lent[i] = true
	}
}

// take returns the slots of a chunk, which may be changed.
func (o *ordered[T]) take(i int) []slot[T] {
	c := &o.chunks[i]
	if o.lent != nil && o.lent[i] {
		c.slots, o.lent[i] = slices.Clone(c.slots), false
	}
	return c.slots
}

// own returns an entry that may be changed, in the place of one that is in the map.
func (o *ordered[T]) own(e *entry[T], value func(T) T) *entry[T] {
	o.divide()
	if e.owner == o.owner {
		return e
	}
	at, _ := o.seek(e.key)
	if now := o.at(at); now.owner == o.owner {
		return now
	}
	mine := &entry[T]{key: e.key, value: value(e.value), kept: true, owner: o.owner}
	slots := o.take(at.chunk)
	slots[at.index].entry = mine
	o.chunks[at.chunk] = chunkOf(slots)
	o.remember(slots[at.index], e.key)
	return mine
}

// own returns the entry of a key that may be changed.
func (e *Engine) own(at *entry[columns]) *entry[columns] { return e.keys.own(at, columns.clone) }

func (c columns) clone() columns {
	if c.lock != nil {
		lock := *c.lock
		c.lock = &lock
	}
	c.writes = slices.Clone(c.writes)
	return c
}

// AppendState appends the transactional data in a form in which two engines are equal exactly if all commands have the
// same answers on both.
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
	dst = appendFlags(dst, l.AsyncCommit, l.WithConflict, l.memory, l.ShrinkOnly())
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
	dst = appendTimestamps(dst, w.CommitTS, w.StartTS, w.fence)
	dst = appendBytes(dst, w.Value)
	return appendFlags(dst, w.Protected, w.OverlappedRollback, w.fenced)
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
