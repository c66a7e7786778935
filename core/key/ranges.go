package key

import (
	"bytes"

	"github.com/tikvx/tikvx/ports"
)

// Intersection returns the range of the keys that are in both a and b. If there are none, its end equals its start.
func Intersection(a, b ports.KeyRange) ports.KeyRange {
	if bytes.Compare(b.Start, a.Start) > 0 {
		a.Start = b.Start
	}
	if len(b.End) > 0 && (len(a.End) == 0 || bytes.Compare(b.End, a.End) < 0) {
		a.End = b.End
	}
	if a.Empty() {
		a.End = a.Start
	}
	return a
}

// Within returns the parts of ranges that lie inside r.
func Within(r ports.KeyRange, ranges ...ports.KeyRange) (parts []ports.KeyRange) {
	for _, x := range ranges {
		if part := Intersection(x, r); !part.Empty() {
			parts = append(parts, part)
		}
	}
	return parts
}

// Outside returns the parts of ranges that lie before or after r.
func Outside(r ports.KeyRange, ranges ...ports.KeyRange) (parts []ports.KeyRange) {
	for _, x := range ranges {
		if len(r.Start) > 0 {
			parts = append(parts, Within(ports.KeyRange{End: r.Start}, x)...)
		}
		if len(r.End) > 0 {
			parts = append(parts, Within(ports.KeyRange{Start: r.End}, x)...)
		}
	}
	return parts
}

// AnyContains reports whether key lies in one of the ranges.
func AnyContains(ranges []ports.KeyRange, key []byte) bool {
	for _, r := range ranges {
		if r.Contains(key) {
			return true
		}
	}
	return false
}

// PrefixRange returns the range of the keys that begin with prefix. Its Start is a copy, and is never nil.
func PrefixRange(prefix []byte) ports.KeyRange {
	return ports.KeyRange{Start: append([]byte{}, prefix...), End: PrefixEnd(prefix)}
}

// IsEmptyPrefix reports whether r is the [PrefixRange] of an empty prefix. The zero range has the same keys, but
// selects them on purpose.
func IsEmptyPrefix(r ports.KeyRange) bool {
	return r.Start != nil && len(r.Start) == 0 && len(r.End) == 0
}
