// Package rows extracts keys and values from replies.
package rows

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Append appends the pairs of a reply to list. No pair may have an error. Unless the reply is Owned (see
// [ports.ReplyHeader]), the keys and values are copied into a single allocation. Values are never nil, except with
// keysOnly, which omits them all.
func Append(list []ports.KV, from []ports.Pair, owned, keysOnly bool) []ports.KV {
	n := len(list)
	list = slices.Grow(list, len(from))[:n+len(from)]
	for i := range from {
		kv := ports.KV{Key: from[i].Key}
		if !keysOnly {
			if kv.Value = from[i].Value; kv.Value == nil {
				kv.Value = []byte{}
			}
		}
		list[n+i] = kv
	}
	if !owned {
		copyPairs(list[n:], keysOnly)
	}
	return list
}

// maxRecycled is the maximum capacity of a list that is reused.
const maxRecycled = 256

// Recycle clears list and returns it for reuse, or nil if it is too large. The elements beyond its length must already
// be zero.
func Recycle(list []ports.KV) []ports.KV {
	if cap(list) > maxRecycled {
		return nil
	}
	clear(list)
	return list[:0]
}

// copyPairs replaces the keys and values in list with copies that share one allocation.
func copyPairs(list []ports.KV, keysOnly bool) {
	size := 0
	for i := range list {
		size += len(list[i].Key) + len(list[i].Value)
	}
	memory := make([]byte, 0, size)
	for i := range list {
		kv := &list[i]
		kv.Key, memory = Carve(memory, kv.Key)
		if !keysOnly {
			kv.Value, memory = Carve(memory, kv.Value)
		}
	}
}

// Carve appends b to memory, which must have enough capacity. It returns the copy, which is never nil, and the extended
// memory.
func Carve(memory, b []byte) (copied, rest []byte) {
	from := len(memory)
	memory = append(memory, b...)
	return memory[from:len(memory):len(memory)], memory
}
