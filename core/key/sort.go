package key

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// Sorted packs each key into a uint64: the six bytes after the common prefix, then the key's index in the low indexBits
// bits. This works for up to maxPackedKeys keys.
const (
	indexBits     = 16
	maxPackedKeys = 1 << indexBits
)

// Sorted returns sorted copies of the distinct keys.
//
// The keys of one table share a long prefix, and most of them differ in the next six bytes. Sorted therefore sorts
// integers made of those bytes, and compares full keys only on a tie.
func Sorted(keys [][]byte) [][]byte {
	size := 0
	for _, k := range keys {
		size += len(k)
	}
	memory, sorted := make([]byte, 0, size), make([][]byte, 0, len(keys))
	add := func(k []byte) {
		if n := len(sorted); n == 0 || !bytes.Equal(k, sorted[n-1]) {
			from := len(memory)
			memory = append(memory, k...)
			sorted = append(sorted, memory[from:len(memory):len(memory)])
		}
	}
	if len(keys) > maxPackedKeys {
		keys = slices.Clone(keys)
		slices.SortFunc(keys, bytes.Compare)
		for _, k := range keys {
			add(k)
		}
		return sorted
	}
	var few [128]uint64
	for _, entry := range sortPacked(few[:0], keys) {
		add(keys[entry%maxPackedKeys])
	}
	return sorted
}

// sortPacked appends the packed entries of keys to the empty list, and sorts them in key order.
func sortPacked(list []uint64, keys [][]byte) []uint64 {
	prefixLen := 0
	if len(keys) > 0 {
		prefixLen = len(keys[0])
	}
	for _, k := range keys {
		for !bytes.HasPrefix(k, keys[0][:prefixLen]) {
			prefixLen--
		}
	}
	for i, k := range keys {
		var first [8]byte
		copy(first[:], k[prefixLen:])
		list = append(list, binary.BigEndian.Uint64(first[:])&^(maxPackedKeys-1)|uint64(i))
	}
	slices.Sort(list)
	for from := 0; from < len(list); {
		to := from + 1
		for to < len(list) && list[to]>>indexBits == list[from]>>indexBits {
			to++
		}
		if to-from > 1 {
			slices.SortFunc(list[from:to], func(a, b uint64) int {
				return bytes.Compare(keys[a%maxPackedKeys], keys[b%maxPackedKeys])
			})
		}
		from = to
	}
	return list
}
