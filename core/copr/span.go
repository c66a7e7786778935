package copr

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// span is a run of a query's ranges whose outer bounds may have been moved inwards. Cutting a span copies no range. The
// zero span is empty.
type span struct {
	list []ports.KeyRange `fp:"shared"`
	// start replaces the first range's start, and end the last range's end.
	start, end []byte `fp:"shared"`
}

func spanOf(ranges []ports.KeyRange) span {
	if len(ranges) == 0 {
		return span{}
	}
	return span{list: ranges, start: ranges[0].Start, end: ranges[len(ranges)-1].End}
}

func (s *span) empty() bool { return len(s.list) == 0 }

// at returns the i-th range.
func (s *span) at(i int) ports.KeyRange {
	r := s.list[i]
	if i == 0 {
		r.Start = s.start
	}
	if i == len(s.list)-1 {
		r.End = s.end
	}
	return r
}

// cut divides the span into the keys below a key and the others. The results keep a reference to the key.
func (s *span) cut(k []byte) (below, above span) {
	if len(k) <= 1 && bytes.Compare(k, key.First()) <= 0 {
		return span{}, *s
	}
	i := sort.Search(len(s.list), func(i int) bool {
		end := s.at(i).End
		return len(end) == 0 || bytes.Compare(k, end) < 0
	})
	if i == len(s.list) {
		return *s, span{}
	}
	switch start := s.at(i).Start; {
	case bytes.Compare(start, k) < 0:
		return span{s.list[:i+1], s.start, k}, span{s.list[i:], k, s.end}
	case i > 0:
		return span{s.list[:i], s.start, s.list[i-1].End}, span{s.list[i:], start, s.end}
	}
	return span{}, *s
}

// firstKey returns the smallest valid key of the span.
func (s *span) firstKey() []byte {
	if len(s.start) == 0 {
		return key.First()
	}
	return s.start
}

// copyRanges returns the ranges in new memory.
func (s *span) copyRanges() []ports.KeyRange {
	if s.empty() {
		return nil
	}
	ranges := make([]ports.KeyRange, len(s.list))
	for i := range ranges {
		ranges[i] = s.at(i)
	}
	OwnKeys(ranges)
	return ranges
}

// OwnKeys replaces the bounds of ranges with copies, which share one allocation. Empty bounds become nil.
func OwnKeys(ranges []ports.KeyRange) {
	memory := make([]byte, 0, sizeOfRanges(ranges))
	own := func(k []byte) []byte {
		if len(k) == 0 {
			return nil
		}
		memory = append(memory, k...)
		return slices.Clip(memory[len(memory)-len(k):])
	}
	for i, r := range ranges {
		ranges[i] = ports.KeyRange{Start: own(r.Start), End: own(r.End)}
	}
}

func sizeOfRanges(ranges []ports.KeyRange) int {
	size := 0
	for _, r := range ranges {
		size += len(r.Start) + len(r.End)
	}
	return size
}

// appendRequest appends the ranges as a store needs them. The span must have no key outside the region, whose end is
// given in PD's key space. The coprocessor knows no unbounded range, and rejects a range that exceeds its region (tikv:
// src/coprocessor/dag/storage_impl.rs: begin_scan; src/storage/txn/store.rs: verify_range).
func (s *span) appendRequest(dst []ports.KeyRange, env *sm.Env, regionEnd []byte) []ports.KeyRange {
	var point []byte
	for i, given := range s.list {
		r := s.at(i)
		if i == 0 {
			r.Start = s.firstKey()
		}
		if i == len(s.list)-1 {
			r, point = env.Codec.Fit(env.Codec.Bounded(r), regionEnd) // a table scan reads the point alone
		}
		switch {
		case bytes.Compare(r.Start, r.End) >= 0: // only the point is left
		case isFalsePoint(r, given):
			next := key.Next(r.Start)
			dst = append(dst, ports.KeyRange{Start: r.Start, End: next}, ports.KeyRange{Start: next, End: r.End})
		default:
			dst = append(dst, r)
		}
	}
	if point != nil {
		dst = append(dst, ports.KeyRange{Start: point, End: pointEnd(point)})
	}
	return dst
}

// mayBePoint reports whether k can be a whole row key or index key, and not only the prefix of a table or an index. A
// row key has "t", the table's ID, "_r" and the handle; an index's prefix is as long (tikv:
// components/tidb_query_datatype/src/codec/table.rs).
func mayBePoint(k []byte) bool {
	const rowKeyLength, kindAt = 19, 10
	return len(k) > rowKeyLength || len(k) == rowKeyLength && k[kindAt] == 'r'
}

// isFalsePoint reports whether a store would read only the first key of r, although the caller needs all keys. r is a
// part of the caller's range given. A store takes each range that ends at [pointEnd] of its start for a single key,
// such as the range of a table's prefix, or the range between two short region bounds (tikv:
// components/tidb_query_common/src/storage/range.rs: from_pb_range).
func isFalsePoint(r, given ports.KeyRange) bool {
	if len(r.Start) != len(r.End) ||
		mayBePoint(r.Start) && bytes.Equal(r.Start, given.Start) && bytes.Equal(r.End, given.End) {
		return false
	}
	i := len(r.Start) - 1
	for i > 0 && r.Start[i] == 0xFF && r.End[i] == 0 {
		i--
	}
	return r.Start[i]+1 == r.End[i] && bytes.Equal(r.Start[:i], r.End[:i])
}

// pointEnd returns the end of the range that the coprocessor takes for a single key: the key plus one, as a big-endian
// number (tikv: components/tidb_query_common/src/util.rs: is_prefix_next).
func pointEnd(k []byte) []byte {
	end := slices.Clone(k)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i]++; end[i] != 0 {
			return end
		}
	}
	return key.Next(k)
}

func (s *span) fingerprint(h *sm.Hash) {
	hashRanges(h, s.list)
	h.Bytes(s.start)
	h.Bytes(s.end)
}
