package tuple

import (
	"strings"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// Bound narrows a range by the first element of its keys. All bounds of a range apply, in any order. If they exclude
// every key, the range is empty. The zero Bound excludes nothing.
//
// A constant needs the element's type, as in From[uint64](10).
type Bound[A Element] struct {
	// start and end are suffixes of the space's prefix, or "" for no bound.
	start, end string
	// name is the function that has made the bound, and element is the encoding of its argument.
	name, element string
}

// From keeps the keys whose element is a or greater.
func From[A Element](a A) Bound[A] {
	e := encode(a)
	return Bound[A]{start: e, name: "From", element: e}
}

// After keeps the keys whose element is greater than a.
func After[A Element](a A) Bound[A] {
	e := encode(a)
	return Bound[A]{start: e + top, name: "After", element: e}
}

// Before keeps the keys whose element is less than a.
func Before[A Element](a A) Bound[A] {
	e := encode(a)
	return Bound[A]{end: e, name: "Before", element: e}
}

// Through keeps the keys whose element is a or less.
func Through[A Element](a A) Bound[A] {
	e := encode(a)
	return Bound[A]{end: e + top, name: "Through", element: e}
}

// Prefix keeps the keys whose element, a string or a byte string, begins with the bytes of a. For example,
// Prefix("ad") keeps "ad", "ada" and "adam". An empty a keeps every element of its type.
func Prefix[A ~string | ~[]byte](a A) Bound[A] {
	e := encode(a)
	start := strings.TrimSuffix(e, "\x00") // without its terminator, the string can continue
	return Bound[A]{start: start, end: string(key.PrefixEnd([]byte(start))), name: "Prefix", element: e}
}

// String returns the bound as a call, such as From(10) or Prefix("ad"). The zero Bound is "unbounded".
func (b Bound[A]) String() string {
	if b.name == "" {
		return "unbounded"
	}
	return b.name + Format([]byte(b.element))
}

// boundedRange returns the range of the keys that have a further element after the prefix, within the bounds.
func boundedRange[A Element](s Space, bounds []Bound[A]) ports.KeyRange {
	start, end := "\x00", top
	for _, b := range bounds {
		start = max(start, b.start)
		if b.end != "" {
			end = min(end, b.end)
		}
	}
	return s.keyRange(start, end)
}
