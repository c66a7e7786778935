package mvcc

import (
	"bytes"

	"github.com/tikvx/tikvx/ports"
)

// Extent is a region's key range: [Start, End) in PD's key space. An empty End is unbounded.
type Extent struct {
	Start, End []byte
	// EncodedRaw is true if raw keys are also compared in their memcomparable form, as with API v2.
	EncodedRaw bool
}

// Contains reports whether the extent holds a transactional key.
func (x Extent) Contains(key []byte) bool {
	// The first group of a key decides most comparisons.
	first := firstWord(key)
	return (len(x.Start) == 0 || first > firstWord(x.Start) || compareEncoded(key, x.Start) >= 0) &&
		(len(x.End) == 0 || first < firstWord(x.End) || compareEncoded(key, x.End) < 0)
}

// ContainsRaw reports whether the extent holds a raw key.
func (x Extent) ContainsRaw(key []byte) bool {
	return x.rawReachesStart(key) && !x.rawReachesEnd(key)
}

// compareRaw compares a raw key with a bound.
func (x Extent) compareRaw(key, bound []byte) int {
	if x.EncodedRaw {
		return compareEncoded(key, bound)
	}
	return bytes.Compare(key, bound)
}

func (x Extent) rawReachesStart(key []byte) bool { return x.compareRaw(key, x.Start) >= 0 }

func (x Extent) rawReachesEnd(key []byte) bool {
	return len(x.End) > 0 && x.compareRaw(key, x.End) >= 0
}

// Exceeded reports whether a transactional scan reaches outside the extent, which TiKV rejects
// (src/storage/txn/store.rs: verify_range). An empty bound stands for the extent's bound. The exception is the end of a
// reverse scan, which is sent as the maximum key.
func (x Extent) Exceeded(r ports.KeyRange, reverse bool) bool {
	if len(r.Start) > 0 && compareEncoded(r.Start, x.Start) < 0 {
		return true
	}
	if len(x.End) == 0 {
		return false
	}
	return len(r.End) == 0 && reverse || len(r.End) > 0 && compareEncoded(r.End, x.End) > 0
}

// Touches reports whether a scan may start at a transactional key, that is, whether the key is in the extent or equals
// its end. An empty key is the end of the key space if upper is set, and its start otherwise.
func (x Extent) Touches(key []byte, upper bool) bool {
	if len(key) == 0 {
		return x.isUnbounded(upper)
	}
	return compareEncoded(key, x.Start) >= 0 && (len(x.End) == 0 || compareEncoded(key, x.End) <= 0)
}

// TouchesRaw is Touches for raw keys.
func (x Extent) TouchesRaw(key []byte, upper bool) bool {
	if len(key) == 0 {
		return x.isUnbounded(upper)
	}
	return x.rawReachesStart(key) && (len(x.End) == 0 || x.compareRaw(key, x.End) <= 0)
}

func (x Extent) isUnbounded(upper bool) bool {
	if upper {
		return len(x.End) == 0
	}
	return len(x.Start) == 0
}
