package pd

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/ports"
)

// Regions is an immutable snapshot of PD's region records, in key order. The records do not overlap, but may have gaps
// between them. An update returns a new snapshot that shares the unchanged chunks.
type Regions struct{ chunks [][]ports.Region }

// chunkSize is the approximate number of records that an update copies.
const chunkSize = 32

// Report returns the records with the reported regions applied. The reported regions must be in key order and must not
// overlap. An old record is removed if a reported region overlaps it (pkg/core/region.go: PutRegion, RemoveOverlaps).
// gone lists the regions that no longer have a record.
func (s Regions) Report(reported []ports.Region) (next Regions, gone []ports.RegionID) {
	if len(reported) == 0 {
		return s, nil
	}
	left := reported
	first, last := max(s.seekChunk(reported[0].Range.Start)-1, 0), len(s.chunks)
	if end := reported[len(reported)-1].Range.End; len(end) > 0 {
		last = min(s.seekChunk(end)+1, last)
	}
	next.chunks = append(make([][]ports.Region, 0, len(s.chunks)+1), s.chunks[:first]...)
	for i := first; i < last; i++ {
		chunk, n := s.chunks[i], len(left)
		if i+1 < len(s.chunks) {
			bound := s.chunks[i+1][0].Range.Start
			n = sort.Search(len(left), func(i int) bool { return bytes.Compare(left[i].Range.Start, bound) >= 0 })
		}
		fresh := left[:n]
		left = left[n:]
		span := ports.KeyRange{Start: chunk[0].Range.Start, End: chunk[len(chunk)-1].Range.End}
		if n == 0 && !overlapsAny(reported, span) {
			next.chunks = append(next.chunks, chunk)
			continue
		}
		merged, covered := mergeChunk(chunk, fresh, reported)
		next.add(merged)
		gone = append(gone, covered...)
	}
	next.add(left) // left is nonempty only if there were no chunks
	next.chunks = append(next.chunks, s.chunks[last:]...)
	return next, withoutReported(gone, reported)
}

// FindByID returns a list with the record of a region, or an empty list if there is none.
func (s Regions) FindByID(id ports.RegionID) []ports.Region {
	for _, chunk := range s.chunks {
		if i := slices.IndexFunc(chunk, func(r ports.Region) bool { return r.ID == id }); i >= 0 {
			return chunk[i : i+1 : i+1]
		}
	}
	return nil
}

// withoutReported removes the IDs of the reported regions from ids.
func withoutReported(ids []ports.RegionID, reported []ports.Region) []ports.RegionID {
	if len(ids) == 0 {
		return nil
	}
	isReported := make(map[ports.RegionID]bool, len(reported))
	for i := range reported {
		isReported[reported[i].ID] = true
	}
	return slices.DeleteFunc(ids, func(id ports.RegionID) bool { return isReported[id] })
}

// mergeChunk merges fresh into a chunk and drops the old records that a reported region overlaps. covered lists the IDs
// of the dropped records.
func mergeChunk(chunk, fresh, reported []ports.Region) (merged []ports.Region, covered []ports.RegionID) {
	merged = make([]ports.Region, 0, len(chunk)+len(fresh))
	for i := range chunk {
		old := &chunk[i]
		if overlapsAny(reported, old.Range) {
			// usually the same region was reported again
			if by := firstEndingAfter(reported, old.Range.Start); reported[by].ID != old.ID {
				covered = append(covered, old.ID)
			}
			continue
		}
		for len(fresh) > 0 && bytes.Compare(fresh[0].Range.Start, old.Range.Start) < 0 {
			merged, fresh = append(merged, fresh[0]), fresh[1:]
		}
		merged = append(merged, *old)
	}
	return append(merged, fresh...), covered
}

// overlapsAny reports whether any of the sorted regions overlaps r.
func overlapsAny(regions []ports.Region, r ports.KeyRange) bool {
	i := firstEndingAfter(regions, r.Start)
	return i < len(regions) && regions[i].Range.Overlaps(r)
}

// firstEndingAfter returns the index of the first region whose end key is greater than key.
func firstEndingAfter(regions []ports.Region, key []byte) int {
	return sort.Search(len(regions), func(i int) bool {
		end := regions[i].Range.End
		return len(end) == 0 || bytes.Compare(end, key) > 0
	})
}

// add appends records in chunks of at most 2*chunkSize.
func (s *Regions) add(list []ports.Region) {
	for len(list) > 0 {
		n := len(list)
		if n > 2*chunkSize {
			n = chunkSize
		}
		s.chunks = append(s.chunks, slices.Clip(list[:n]))
		list = list[n:]
	}
}

// All returns every record.
func (s Regions) All() []ports.Region { return slices.Concat(s.chunks...) }

// ByID returns the record of a region, nil if there is none.
func (s Regions) ByID(id ports.RegionID) *ports.Region {
	for _, chunk := range s.chunks {
		for i := range chunk {
			if chunk[i].ID == id {
				return &chunk[i]
			}
		}
	}
	return nil
}

// Find returns the record of the region that contains an encoded key, or nil if the key is in a gap.
func (s Regions) Find(key []byte) []ports.Region {
	if chunk, i := s.seek(key); chunk != nil && chunk[i].Range.Contains(key) {
		return chunk[i : i+1 : i+1]
	}
	return nil
}

// FindByEnd returns the record of the region that contains the keys just before key, or nil. The empty key means the
// end of the key space.
func (s Regions) FindByEnd(key []byte) []ports.Region {
	if len(s.chunks) == 0 {
		return nil
	}
	chunk := s.chunks[len(s.chunks)-1]
	i := len(chunk) - 1
	if len(key) > 0 {
		at := sort.Search(len(s.chunks), func(i int) bool {
			return bytes.Compare(s.chunks[i][0].Range.Start, key) >= 0
		}) - 1
		if at < 0 {
			return nil
		}
		chunk = s.chunks[at]
		i = sort.Search(len(chunk), func(i int) bool { return bytes.Compare(chunk[i].Range.Start, key) >= 0 }) - 1
	}
	if end := chunk[i].Range.End; len(end) > 0 && (len(key) == 0 || bytes.Compare(key, end) > 0) {
		return nil
	}
	return chunk[i : i+1 : i+1]
}

// Scan returns at most limit records that overlap [key, end). An empty end is unbounded. A scan that starts in a gap
// continues after it (pkg/core/region_tree.go: scanRange).
func (s Regions) Scan(key, end []byte, limit int) []ports.Region {
	var list []ports.Region
	chunk, i := s.seek(key)
	for at := s.seekChunk(key); chunk != nil; i++ {
		if i == len(chunk) {
			if at++; at == len(s.chunks) {
				break
			}
			chunk, i = s.chunks[at], 0
		}
		if len(list) >= limit || len(end) > 0 && bytes.Compare(chunk[i].Range.Start, end) >= 0 {
			break
		}
		list = append(list, chunk[i])
	}
	return list
}

// seek returns the chunk and index of the first record whose end key is greater than key. The chunk is nil if there is
// no such record.
func (s Regions) seek(key []byte) ([]ports.Region, int) {
	at := s.seekChunk(key)
	if at == len(s.chunks) {
		return nil, 0
	}
	return s.chunks[at], firstEndingAfter(s.chunks[at], key)
}

func (s Regions) seekChunk(key []byte) int {
	return sort.Search(len(s.chunks), func(i int) bool {
		end := s.chunks[i][len(s.chunks[i])-1].Range.End
		return len(end) == 0 || bytes.Compare(end, key) > 0
	})
}
