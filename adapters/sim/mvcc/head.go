package mvcc

import (
	"bytes"
	"encoding/binary"
)

// head is the beginning of a key as two numbers: its first 15 bytes, filled up with zeros, and then its length, or
// longKey if it has more. Keys with different heads are in the order of these. A search that compares heads reads no
// entries and no keys, which lie all over the memory.
type head struct{ hi, lo uint64 }

const longKey = 16

func headOf(key []byte) head {
	switch n := len(key); {
	case n >= longKey:
		return head{binary.BigEndian.Uint64(key), binary.BigEndian.Uint64(key[8:])&^0xff | longKey}
	case n >= 8:
		return head{binary.BigEndian.Uint64(key), binary.BigEndian.Uint64(key[n-8:])<<(8*uint(16-n)) | uint64(n)}
	default:
		return head{word(key), uint64(n)}
	}
}

// word returns the first 8 bytes of b, filled up with zeros, as a number.
func word(b []byte) uint64 {
	n := uint(len(b))
	if n >= 8 {
		return binary.BigEndian.Uint64(b)
	}
	if n >= 4 { // the two halves may overlap
		return uint64(binary.BigEndian.Uint32(b))<<32 | uint64(binary.BigEndian.Uint32(b[n-4:]))<<(64-8*n)
	}
	w := uint64(0)
	for i, c := range b {
		w |= uint64(c) << (56 - 8*uint(i))
	}
	return w
}

// whole reports whether no other key has the same head.
func (h head) whole() bool { return byte(h.lo) < longKey }

// slot is an entry with the head of its key.
type slot[T any] struct {
	head  head
	entry *entry[T]
}

// holds reports whether the slot is that of a key, whose head is h.
func (s *slot[T]) holds(h head, key []byte) bool {
	return s.head == h && s.entry != nil && (h.whole() || bytes.Equal(s.entry.key, key))
}

// above reports whether the key of the slot is above another, whose head is h.
func (s *slot[T]) above(h head, key []byte) bool {
	if s.head.hi != h.hi {
		return s.head.hi > h.hi
	}
	if s.head.lo != h.lo {
		return s.head.lo > h.lo
	}
	return !h.whole() && string(s.entry.key) > string(key)
}
