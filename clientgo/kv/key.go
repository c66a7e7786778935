// Package kv has the keys, values and lock parameters of client-go's API.
package kv

import (
	"bytes"
	"slices"
)

// KeyRange is the range [StartKey, EndKey).
type KeyRange struct{ StartKey, EndKey []byte }

// NextKey returns the smallest key after key.
func NextKey(key []byte) []byte { return slices.Concat(key, []byte{0}) }

// PrefixNextKey increments key as a big-endian number of the same length, which gives a key after all keys with that
// prefix. If the number overflows, the result is empty, which as the end of a range means no upper bound.
func PrefixNextKey(key []byte) []byte {
	next := bytes.Clone(key)
	for i := range slices.Backward(next) {
		next[i]++
		if next[i] != 0 {
			return next
		}
	}
	return []byte{}
}

// CmpKey compares two keys like [bytes.Compare].
func CmpKey(a, b []byte) int { return bytes.Compare(a, b) }
