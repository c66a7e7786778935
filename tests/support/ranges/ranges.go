// Package ranges is the tests' generator of key ranges. Extreme ranges are as likely as ordinary ones: no lower bound,
// no upper bound, neither, single keys, the regions' own boundaries, and bounds of the bytes 0x00 and 0xff, also longer
// than any key. Package calls passes these ranges to every call of the API that takes one.
package ranges

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// Space describes the data that ranges are generated for, in user keys.
type Space struct {
	// Keys are keys that the test uses. There must be at least one.
	Keys []string
	// Boundaries are the boundaries of regions, in ascending order.
	Boundaries []string
}

// Choose returns a number in [0, n). Smaller numbers select simpler ranges, so that failures shrink well.
type Choose func(n int) int

// overlong is more than the length of any key that TiKV accepts by default, and of the client's stand-ins for an
// unbounded end.
const overlong = 9000

// extremeBounds returns the bounds at both ends of the key space.
func extremeBounds() []string {
	ones := func(n int) string { return strings.Repeat("\xff", n) }
	return []string{
		"\x00", "\xff", "\x00\x00", strings.Repeat("\x00", 8), ones(8), ones(key.DefaultLongest + 1), ones(overlong),
	}
}

// below returns a bound that is less than a boundary, and greater than every key before that boundary.
func below(boundary string) string {
	k := []byte(strings.TrimRight(boundary, "\x00"))
	if len(k) < len(boundary) || len(k) == 0 {
		return boundary
	}
	k[len(k)-1]--
	return string(k) + strings.Repeat("\xff", overlong)
}

// Bound returns a non-empty bound: a key of the space or its successor, a boundary or a bound just below it, or an
// extreme.
func (s Space) Bound(choose Choose) []byte {
	pick := func(list []string) string {
		if len(list) == 0 {
			list = s.Keys
		}
		return list[choose(len(list))]
	}
	var bound string
	switch choose(8) {
	case 0, 1, 2:
		bound = pick(s.Keys)
	case 3:
		bound = pick(s.Keys) + "\x00"
	case 4:
		bound = pick(s.Boundaries)
	case 5:
		bound = below(pick(s.Boundaries))
	default:
		bound = pick(extremeBounds())
	}
	if bound == "" {
		return key.First()
	}
	return []byte(bound)
}

// Draw returns a range whose end is unbounded or above its start.
func (s Space) Draw(choose Choose) ports.KeyRange {
	switch choose(9) {
	case 0:
		return ports.KeyRange{}
	case 1:
		return ports.KeyRange{Start: s.Bound(choose)}
	case 2:
		return ports.KeyRange{End: s.Bound(choose)}
	case 3:
		return single(s.Bound(choose))
	case 4:
		return s.region(choose(len(s.Boundaries) + 1))
	case 5:
		prefix := s.Bound(choose)
		return ports.KeyRange{Start: prefix, End: key.PrefixEnd(prefix)}
	}
	a, b := s.Bound(choose), s.Bound(choose)
	switch bytes.Compare(a, b) {
	case 0:
		return single(a)
	case 1:
		a, b = b, a
	}
	return ports.KeyRange{Start: a, End: b}
}

// DrawAny is like Draw, but about one range in eight is empty or reversed.
func (s Space) DrawAny(choose Choose) ports.KeyRange {
	if choose(8) < 7 {
		return s.Draw(choose)
	}
	a, b := s.Bound(choose), s.Bound(choose)
	if bytes.Compare(a, b) < 0 {
		a, b = b, a
	}
	return ports.KeyRange{Start: a, End: b}
}

// DrawList returns up to n ranges of Draw, cut so that they ascend and do not overlap.
func (s Space) DrawList(choose Choose, n int) []ports.KeyRange {
	drawn := make([]ports.KeyRange, choose(n+1))
	for i := range drawn {
		drawn[i] = s.Draw(choose)
	}
	slices.SortStableFunc(drawn, func(a, b ports.KeyRange) int { return bytes.Compare(a.Start, b.Start) })
	var list []ports.KeyRange
	for i, r := range drawn {
		if i+1 < len(drawn) && r.Contains(drawn[i+1].Start) {
			r.End = drawn[i+1].Start
		}
		if i+1 == len(drawn) || !bytes.Equal(r.Start, drawn[i+1].Start) {
			list = append(list, r)
		}
	}
	return list
}

// Extremes returns a fixed list with each kind of range, for tests on real servers, which are too slow to draw many.
// The last two ranges are empty and reversed.
func (s Space) Extremes() []ports.KeyRange {
	middle := []byte(s.Keys[len(s.Keys)/2])
	list := []ports.KeyRange{{}, {Start: middle}, {End: middle}, single(middle)}
	for i := range len(s.Boundaries) + 1 {
		list = append(list, s.region(i))
	}
	for _, boundary := range s.Boundaries {
		list = append(list, ports.KeyRange{Start: []byte(below(boundary))})
	}
	for _, bound := range extremeBounds() {
		list = append(list, ports.KeyRange{Start: []byte(bound)}, ports.KeyRange{End: []byte(bound)})
	}
	return append(list, single(key.First()), ports.KeyRange{Start: middle, End: middle},
		ports.KeyRange{Start: key.Next(middle), End: middle})
}

func single(k []byte) ports.KeyRange { return ports.KeyRange{Start: k, End: key.Next(k)} }

// region returns the range of the i-th region.
func (s Space) region(i int) (r ports.KeyRange) {
	if i > 0 {
		r.Start = []byte(s.Boundaries[i-1])
	}
	if i < len(s.Boundaries) {
		r.End = []byte(s.Boundaries[i])
	}
	return r
}

// Format returns a short text for a range.
func Format(r ports.KeyRange) string { return "[" + FormatKey(r.Start) + ", " + FormatKey(r.End) + ")" }

// FormatKey quotes a key, and abbreviates a long one.
func FormatKey(k []byte) string {
	const shown = 12
	if len(k) <= shown {
		return fmt.Sprintf("%q", k)
	}
	return fmt.Sprintf("%q...%q (%d bytes)", k[:shown-1], k[len(k)-1:], len(k))
}
