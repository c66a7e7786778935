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
		Copy(list[n:], make([]byte, 0, Size(list[n:])))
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

// Size returns the total size of the keys and values in list.
func Size(list []ports.KV) (size int) {
	for i := range list {
		size += len(list[i].Key) + len(list[i].Value)
	}
	return size
}

// Copy replaces the keys and values in list with copies in memory, which must have room for their [Size]. A nil value
// stays nil. Copy returns the extended memory.
func Copy(list []ports.KV, memory []byte) []byte {
	for i := range list {
		kv := &list[i]
		kv.Key, memory = Carve(memory, kv.Key)
		if kv.Value != nil {
			kv.Value, memory = Carve(memory, kv.Value)
		}
	}
	return memory
}

// maxChunk limits the memory that Reserve allocates in advance. maxGrowth limits the first chunk to a multiple of the
// first reply, which may be the only one with pairs.
const (
	maxChunk  = 1 << 20
	maxGrowth = 128
)

// Reserve returns memory if it has room for size more bytes, and otherwise a new chunk, so that the replies to one
// command share a few allocations. The bytes belong to the reply for batchKeys of the command's allKeys keys. The first
// chunk is sized for all keys, extrapolated from that reply. Each later chunk is twice as large as the previous one.
func Reserve(memory []byte, size, batchKeys, allKeys int) []byte {
	if memory != nil && cap(memory)-len(memory) >= size {
		return memory
	}
	estimate := 2 * cap(memory)
	if memory == nil {
		rest := size * (allKeys - batchKeys) / batchKeys
		estimate = min(size+rest+rest/8, maxGrowth*size) // an estimate that falls just short would triple the memory
	}
	return make([]byte, 0, max(size, min(estimate, maxChunk)))
}

// Carve appends b to memory, which must have enough capacity. It returns the copy, which is never nil, and the extended
// memory.
func Carve(memory, b []byte) (copied, rest []byte) {
	from := len(memory)
	memory = append(memory, b...)
	return memory[from:len(memory):len(memory)], memory
}
