package mvcc

import (
	"cmp"
	"encoding/binary"
)

const (
	groupSize = 8
	marker    = 0xff
)

// AppendEncoded appends the memcomparable form of a transactional key, as used by PD and in region boundaries. TiKV:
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

// compareEncoded compares the memcomparable form of key with bound, without encoding the key. The bound may end
// anywhere, even inside a group.
func compareEncoded(key, bound []byte) int {
	for len(bound) > groupSize {
		if a, b := firstWord(key), binary.BigEndian.Uint64(bound); a != b {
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
	// The rest of the bound is shorter than a group, so the key and the bound cannot be equal.
	if len(bound) > 0 && firstWord(key) < firstWord(bound) {
		return -1
	}
	return 1
}
