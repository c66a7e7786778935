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
	first := len(dst)
	for i := range s.list {
		dst = append(dst, s.at(i))
	}
	dst[first].Start = s.firstKey()
	last := &dst[len(dst)-1]
	if len(last.End) == 0 {
		last.End = env.Codec.AboveAll()
	}
	exceeds := func() bool { return len(regionEnd) > 0 && bytes.Compare(env.RegionKey(last.End), regionEnd) > 0 }
	if !exceeds() {
		return dst
	}
	// The region's end is not a complete encoded key.
	if end := env.Codec.UserEnd(nil, regionEnd); len(end) > 0 {
		last.End = end
	}
	if !exceeds() {
		return dst
	}
	// No end key fits between the region's last possible key and its end. A table scan reads that key as a point.
	k := last.End[:len(last.End)-1]
	if last.End = k; bytes.Compare(last.Start, k) >= 0 {
		dst = dst[:len(dst)-1]
	}
	return append(dst, ports.KeyRange{Start: k, End: pointEnd(k)})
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
