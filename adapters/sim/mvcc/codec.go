package mvcc

import (
	"cmp"
	"encoding/binary"
)

const (
	groupSize = 8
	marker    = 0xff
)

// AppendEncoded appends the memcomparable form of a transactional key, which PD and the bounds of regions use. TiKV:
// components/codec/src/byte.rs.
func AppendEncoded(dst, key []byte) []byte {
	for {
		n := min(groupSize, len(key))
		dst = append(dst, key[:n]...)
		for i := n; i < groupSize; i++ {
			dst = append(dst, 0)
		}
		dst = append(dst, byte(marker-groupSize+n))
		if n < groupSize {
			return dst
		}
		key = key[groupSize:]
	}
}

// compareEncoded compares the memcomparable form of a key with a bound, without writing it down. A bound may end
// anywhere, also inside a group.
func compareEncoded(key, bound []byte) int {
	for len(bound) > groupSize {
		if a, b := word(key), binary.BigEndian.Uint64(bound); a != b {
			return cmp.Compare(a, b)
		}
		n := min(groupSize, len(key))
		if mark := byte(marker - groupSize + n); mark != bound[groupSize] {
			return cmp.Compare(mark, bound[groupSize])
		}
		key, bound = key[n:], bound[groupSize+1:]
		if n < groupSize {
			return cmp.Compare(0, len(bound))
		}
	}
	// The rest of the bound is shorter than a group, so that the two are not equal.
	if len(bound) > 0 && word(key) < word(bound) {
		return -1
	}
	return 1
}
