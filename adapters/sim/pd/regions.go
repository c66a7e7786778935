package pd

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/ports"
)

// Regions are the records of regions that PD has at one moment, in key order. They do not overlap, and there may be
// gaps between them. They never change: a report leads to new ones, which share with the old what it does not touch.
type Regions struct{ chunks [][]ports.Region }

// chunkSize is about how many records a change copies.
const chunkSize = 32

// Report returns the records after leaders have reported regions, which are in key order and do not overlap. An old
// record goes when a region that is reported covers a part of it (pkg/core/region.go: PutRegion, RemoveOverlaps). gone
// are the regions that have none any more.
func (s Regions) Report(reported []ports.Region) (next Regions, gone []ports.RegionID) {
	if len(reported) == 0 {
		return s, nil
	}
	left := reported
	first, last := max(s.chunkBehind(reported[0].Range.Start)-1, 0), len(s.chunks)
	if end := reported[len(reported)-1].Range.End; len(end) > 0 {
		last = min(s.chunkBehind(end)+1, last)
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
		if n == 0 && !covers(reported, span) {
			next.chunks = append(next.chunks, chunk)
			continue
		}
		merged, covered := merge(chunk, fresh, reported)
		next.add(merged)
		gone = append(gone, covered...)
	}
	next.add(left) // without chunks, nothing was taken
	next.chunks = append(next.chunks, s.chunks[last:]...)
	return next, unreported(gone, reported)
}

// unreported removes the regions that are reported from a list of ids.
func unreported(ids []ports.RegionID, reported []ports.Region) []ports.RegionID {
	if len(ids) == 0 {
		return nil
	}
	there := make(map[ports.RegionID]bool, len(reported))
	for i := range reported {
		there[reported[i].ID] = true
	}
	return slices.DeleteFunc(ids, func(id ports.RegionID) bool { return there[id] })
}

// merge returns the records of a chunk that no reported region covers, together with the fresh ones, and the regions
// that are covered.
func merge(chunk, fresh, reported []ports.Region) (merged []ports.Region, covered []ports.RegionID) {
	merged = make([]ports.Region, 0, len(chunk)+len(fresh))
	for i := range chunk {
		old := &chunk[i]
		if covers(reported, old.Range) {
			if by := behind(reported, old.Range.Start); reported[by].ID != old.ID { // most are reported themselves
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

// covers reports whether one of the regions, which are in order, overlaps a range.
func covers(regions []ports.Region, r ports.KeyRange) bool {
	i := behind(regions, r.Start)
	return i < len(regions) && regions[i].Range.Overlaps(r)
}

// behind returns the index of the first region that ends behind a key.
func behind(regions []ports.Region, key []byte) int {
	return sort.Search(len(regions), func(i int) bool {
		end := regions[i].Range.End
		return len(end) == 0 || bytes.Compare(end, key) > 0
	})
}

// add appends records, in chunks that are not too large.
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

// Find returns the record of the region that holds a key of PD's key space, none when there is a gap.
func (s Regions) Find(key []byte) []ports.Region {
	if chunk, i := s.behind(key); chunk != nil && chunk[i].Range.Contains(key) {
		return chunk[i : i+1 : i+1]
	}
	return nil
}

// FindByEnd returns the record of the region that holds what comes before a key; the empty key is behind all others.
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

// Scan returns at most limit records from a key up to an end, which may be open. One that begins in a gap goes on
// behind it (pkg/core/region_tree.go: scanRange).
func (s Regions) Scan(key, end []byte, limit int) []ports.Region {
	var list []ports.Region
	chunk, i := s.behind(key)
	for at := s.chunkBehind(key); chunk != nil; i++ {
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

// behind returns the first record that ends behind a key, as a chunk and an index; nil when there is none.
func (s Regions) behind(key []byte) ([]ports.Region, int) {
	at := s.chunkBehind(key)
	if at == len(s.chunks) {
		return nil, 0
	}
	return s.chunks[at], behind(s.chunks[at], key)
}

func (s Regions) chunkBehind(key []byte) int {
	return sort.Search(len(s.chunks), func(i int) bool {
		end := s.chunks[i][len(s.chunks[i])-1].Range.End
		return len(end) == 0 || bytes.Compare(end, key) > 0
	})
}
