package convert

import (
	"bytes"
	"math"
	"slices"
	"time"
)

// EmptyRange reports whether [start, end) has no keys. client-go accepts a range that ends before its start, and tikvx
// does not. An empty end means no upper bound.
func EmptyRange(start, end []byte) bool { return len(end) > 0 && bytes.Compare(start, end) >= 0 }

// WithoutEmptyKeys returns keys without the empty key, which client-go accepts and tikvx rejects.
func WithoutEmptyKeys(keys [][]byte) [][]byte {
	empty := func(key []byte) bool { return len(key) == 0 }
	if slices.ContainsFunc(keys, empty) {
		return slices.DeleteFunc(slices.Clone(keys), empty)
	}
	return keys
}

// Seconds converts a number of seconds to a duration. A number that is too large gives the maximum duration.
func Seconds(n uint64) time.Duration {
	return time.Duration(min(n, uint64(math.MaxInt64/time.Second))) * time.Second
}
