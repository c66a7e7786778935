package fanout

import (
	"math/bits"

	"github.com/tikvx/tikvx/core/sm"
)

// MaxWorkers limits the workers of one machine regardless of [sm.Knobs.Workers], because each worker needs its own
// address for event routing.
const MaxWorkers = 128

// Limit returns the maximum number of workers of a machine, which is at least 1.
func Limit(k *sm.Knobs) int { return max(1, min(k.Workers, MaxWorkers)) }

// Set is a set of workers.
type Set struct {
	words [MaxWorkers / 64]uint64
}

// Add puts a worker into the set.
func (s *Set) Add(i int) { s.words[i/64] |= 1 << (i % 64) }

// Remove takes a worker out of the set.
func (s *Set) Remove(i int) { s.words[i/64] &^= 1 << (i % 64) }

// Has reports whether a worker is in the set. i may be out of range.
func (s *Set) Has(i int) bool { return i >= 0 && i < MaxWorkers && s.words[i/64]&(1<<(i%64)) != 0 }

// Empty reports whether there is no worker in the set.
func (s *Set) Empty() bool { return *s == Set{} }

// Len returns the number of workers in the set.
func (s *Set) Len() int {
	n := 0
	for _, w := range s.words {
		n += bits.OnesCount64(w)
	}
	return n
}

// Next returns the lowest worker in the set that is at least i, or -1.
func (s *Set) Next(i int) int { return nextBit(i, s.words, 0) }

// Free returns the lowest worker that is not in the set, or -1 if all workers that the knobs allow are in it.
func (s *Set) Free(k *sm.Knobs) int {
	if i := nextBit(0, s.words, ^uint64(0)); i < Limit(k) {
		return i
	}
	return -1
}

// nextBit returns the index of the first set bit of words XOR invert at or after i, or -1.
func nextBit(i int, words [MaxWorkers / 64]uint64, invert uint64) int {
	for ; i < MaxWorkers; i = (i/64 + 1) * 64 {
		if w := (words[i/64] ^ invert) >> (i % 64); w != 0 {
			return i + bits.TrailingZeros64(w)
		}
	}
	return -1
}

// Fingerprint implements part of [sm.Machine].
func (s *Set) Fingerprint(h *sm.Hash) {
	for _, w := range s.words {
		h.Uint(w)
	}
}
