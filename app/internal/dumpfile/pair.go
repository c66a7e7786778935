package dumpfile

import "github.com/tikvx/tikvx/app/internal/pairsort"

// Package pairsort declares these types, because package app sorts too and cannot import this package.
type (
	Pair   = pairsort.Pair
	Buffer = pairsort.Buffer
	Sorter = pairsort.Sorter
)

// Package pairsort documents these constants.
const (
	Gone           = pairsort.Gone
	PairOverhead   = pairsort.PairOverhead
	BlockSize      = pairsort.BlockSize
	DefaultRunSize = pairsort.DefaultRunSize
	MaxKeySize     = pairsort.MaxKeySize
	MaxPairSize    = pairsort.MaxPairSize
)

// KeysOf returns the keys of pairs.
func KeysOf(pairs []Pair) [][]byte {
	keys := make([][]byte, len(pairs))
	for i := range pairs {
		keys[i] = pairs[i].Key
	}
	return keys
}
