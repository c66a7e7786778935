package mvcc

import (
	"bytes"
	"encoding/binary"
)

// keyPrefix packs the start of a key into two integers: the first 15 bytes, padded with zeros, and then the key's
// length, capped at longKey. Keys with different prefixes sort like their prefixes. A search that compares prefixes
// avoids the cache misses of reading entries and keys.
type keyPrefix struct{ hi, lo uint64 }

const longKey = 16

func prefixOf(key []byte) keyPrefix {
	switch n := len(key); {
	case n >= longKey:
		return keyPrefix{binary.BigEndian.Uint64(key), binary.BigEndian.Uint64(key[8:])&^0xff | longKey}
	case n >= 8:
		return keyPrefix{binary.BigEndian.Uint64(key), binary.BigEndian.Uint64(key[n-8:])<<(8*uint(16-n)) | uint64(n)}
	default:
		return keyPrefix{firstWord(key), uint64(n)}
	}
}

// firstWord returns the first 8 bytes of b, padded with zeros, as a big-endian integer.
func firstWord(b []byte) uint64 {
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

// isWholeKey reports whether the prefix contains the entire key, so that no other key has the same prefix.
func (h keyPrefix) isWholeKey() bool { return byte(h.lo) < longKey }

// slot is an entry together with its key's prefix.
type slot[T any] struct {
	prefix keyPrefix
	entry  *entry[T]
}

// matches reports whether the slot holds key. h must be the prefix of key.
func (s *slot[T]) matches(h keyPrefix, key []byte) bool {
	return s.prefix == h && s.entry != nil && (h.isWholeKey() || bytes.Equal(s.entry.key, key))
}

// greaterThan reports whether the slot's key is greater than key. h must be the prefix of key.
func (s *slot[T]) greaterThan(h keyPrefix, key []byte) bool {
	if s.prefix.hi != h.hi {
		return s.prefix.hi > h.hi
	}
	if s.prefix.lo != h.lo {
		return s.prefix.lo > h.lo
	}
	return !h.isWholeKey() && string(s.entry.key) > string(key)
}
