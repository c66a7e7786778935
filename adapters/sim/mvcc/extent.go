package mvcc

import (
	"bytes"

	"github.com/tikvx/tikvx/ports"
)

// Extent is the part of the key space that a region holds: [Start, End) in PD's key space, an empty End being open.
type Extent struct {
	Start, End []byte
	// EncodedRaw: raw keys have their places by their memcomparable form, too, as with API v2.
	EncodedRaw bool
}

// Contains reports whether the extent holds a transactional key.
func (x Extent) Contains(key []byte) bool {
	// The first group of a key decides most comparisons.
	first := word(key)
	return (len(x.Start) == 0 || first > word(x.Start) || compareEncoded(key, x.Start) >= 0) &&
		(len(x.End) == 0 || first < word(x.End) || compareEncoded(key, x.End) < 0)
}

// ContainsRaw reports whether the extent holds a raw key.
func (x Extent) ContainsRaw(key []byte) bool {
	return x.rawStart(key) && !x.rawEnd(key)
}

// compareRaw compares a raw key with a bound.
func (x Extent) compareRaw(key, bound []byte) int {
	if x.EncodedRaw {
		return compareEncoded(key, bound)
	}
	return bytes.Compare(key, bound)
}

func (x Extent) rawStart(key []byte) bool { return x.compareRaw(key, x.Start) >= 0 }

func (x Extent) rawEnd(key []byte) bool { return len(x.End) > 0 && x.compareRaw(key, x.End) >= 0 }

// Exceeded reports whether a scan of transactional keys reaches beyond the extent, which TiKV refuses
// (src/storage/txn/store.rs: verify_range). A bound that the range leaves open is the extent's own, except the end of a
// reverse scan, which is sent as the greatest key.
func (x Extent) Exceeded(r ports.KeyRange, reverse bool) bool {
	if len(r.Start) > 0 && compareEncoded(r.Start, x.Start) < 0 {
		return true
	}
	if len(x.End) == 0 {
		return false
	}
	return len(r.End) == 0 && reverse || len(r.End) > 0 && compareEncoded(r.End, x.End) > 0
}

// Touches reports whether a scan may start at a transactional key: in the extent, or at its end. An empty key is the
// extent's own bound: its end when upper is set, else its start.
func (x Extent) Touches(key []byte, upper bool) bool {
	if len(key) == 0 {
		return x.open(upper)
	}
	return compareEncoded(key, x.Start) >= 0 && (len(x.End) == 0 || compareEncoded(key, x.End) <= 0)
}

// TouchesRaw is Touches for raw keys.
func (x Extent) TouchesRaw(key []byte, upper bool) bool {
	if len(key) == 0 {
		return x.open(upper)
	}
	return x.rawStart(key) && (len(x.End) == 0 || x.compareRaw(key, x.End) <= 0)
}

func (x Extent) open(upper bool) bool {
	if upper {
		return len(x.End) == 0
	}
	return len(x.Start) == 0
}
