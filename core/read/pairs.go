package read

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// firstNonLockError returns the first key error in pairs that is not KeyLocked, or nil.
func firstNonLockError(pairs []ports.Pair) *ports.KeyError {
	for i := range pairs {
		if err := pairs[i].Err; err != nil && err.Kind != ports.KeyLocked {
			return err
		}
	}
	return nil
}

// locksOf returns the locks in pairs. The result shares memory with pairs.
func locksOf(pairs []ports.Pair) []ports.Lock {
	var locks []ports.Lock
	for i := range pairs {
		if pairs[i].Err != nil {
			locks = append(locks, pairs[i].Err.Lock)
		}
	}
	return locks
}

func clonePairs(pairs []ports.KV) []ports.KV {
	clone := slices.Clone(pairs)
	for i := range clone {
		clone[i].Key, clone[i].Value = slices.Clone(pairs[i].Key), slices.Clone(pairs[i].Value)
	}
	return clone
}

func hashPairs(h *sm.Hash, pairs []ports.KV) {
	h.Int(len(pairs))
	for i := range pairs {
		h.Bytes(pairs[i].Key)
		h.Bytes(pairs[i].Value)
		h.Uint(pairs[i].TTL)
	}
}
