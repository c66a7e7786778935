package serial

import (
	"bytes"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// ScanID identifies a scan within its [ReadSet].
type ScanID int

// scan records the progress of one scan. The scan has read its range up to the last pair that the application got, in
// the scan's direction, or the whole range if it has reached the end. Pairs that were fetched but not returned do not
// count.
//
// The range is cut into parts where pages begin, so that a validation reads the parts in parallel.
type scan struct {
	// open is the range after the last cut, with a summary of the pairs that the application has received from it. last is
	// the key of the last such pair, or empty.
	open RangeRead
	last []byte
	// cuts are the page boundaries that the application has not passed yet, in scan order.
	cuts [][]byte `fp:"shared"`
	// pages counts the scan's pages. uncut counts the pages since the last cut.
	pages, uncut int
}

// A scan ends its current part once that part has 1/partGrowth of all the scan's pages so far. So each of the first
// pages is a part of its own, and the number of parts then grows with the logarithm of the scan's length.
const partGrowth = 16

// Scan records the start of a scan, which has read nothing yet. own holds the transaction's writes, which the scan
// merges with the stored pairs.
func (s *ReadSet) Scan(rng ports.KeyRange, reverse, keysOnly bool, own buffer.View) ScanID {
	if s.admit() {
		rng = ports.KeyRange{Start: bytes.Clone(rng.Start), End: bytes.Clone(rng.End)}
		s.scans = append(s.scans, &scan{open: RangeRead{Range: rng, reverse: reverse, keysOnly: keysOnly, own: own}})
	}
	return ScanID(len(s.scans) - 1)
}

// Page records that a scan requests at most limit pairs from rest, the part of its range that it has not fetched. The
// call determines how a validation divides the range into requests, and does not affect the validation's result.
func (s *ReadSet) Page(id ScanID, rest ports.KeyRange, limit int) {
	if s.overflowed {
		return
	}
	c := s.scans[id]
	c.open.pageLimit = max(c.open.pageLimit, limit)
	bound := rest.Start
	if c.open.reverse {
		bound = rest.End
	}
	if c.uncut*partGrowth >= c.pages && c.canCut(bound) {
		c.cuts, c.uncut = append(c.cuts, bytes.Clone(bound)), 0
	}
	c.pages++
	c.uncut++
}

// Pair records that the application has received a scan's next pair. The pair may be one of the transaction's writes.
func (s *ReadSet) Pair(id ScanID, k, value []byte) {
	if s.overflowed {
		return
	}
	c := s.scans[id]
	for len(c.cuts) > 0 && c.passes(k, c.cuts[0]) {
		s.addPart(c.cut())
	}
	c.open.add(&c.open.seen, k, value)
	c.last = append(c.last[:0], k...)
}

// End records that the application has seen the end of a scan's range. Only [ReadSet.Stop] may follow.
func (s *ReadSet) End(id ScanID) {
	if s.overflowed {
		return
	}
	c := s.scans[id]
	for len(c.cuts) > 0 {
		s.addPart(c.cut())
	}
	if !c.open.Range.Empty() {
		s.addPart(c.open)
	}
	s.scans[id] = nil
}

// Stop records that the application gets no more pairs from a scan. It does nothing after End or another Stop.
func (s *ReadSet) Stop(id ScanID) {
	if s.overflowed {
		return
	}
	if part, consumed := s.scans[id].consumed(); consumed {
		s.addPart(part)
	}
	s.scans[id] = nil
}

// addPart keeps a part that a scan has read completely. The part's view of the write buffer would keep the buffer's old
// values in memory. It is therefore replaced by a view of ownKeys, which holds the same keys within the part's range.
func (s *ReadSet) addPart(part RangeRead) {
	known := s.ownKeys.View()
	for c := known.Ascend(part.Range); c.Valid(); c.Next() {
		if !part.own.Has(c.Key()) { // the scan began before the key was written, or after that was undone
			s.ownKeys = buffer.Buffer{}
			break
		}
	}
	for c := part.own.Ascend(part.Range); c.Valid(); c.Next() {
		if !s.ownKeys.Commits(c.Key()) {
			s.ownKeys.Delete(c.Key())
		}
	}
	part.own = s.ownKeys.View()
	s.parts = append(s.parts, part)
}

// passes reports whether a key lies beyond a boundary, in the scan's direction.
func (c *scan) passes(k, bound []byte) bool { return (bytes.Compare(k, bound) >= 0) != c.open.reverse }

// canCut reports whether a boundary lies inside the open range, beyond the other cuts and the last pair. A boundary can
// fail this test when a pessimistic scan restarts at a new read timestamp, and fetches a page again.
func (c *scan) canCut(bound []byte) bool {
	rest := c.open.Range
	if n := len(c.cuts); n > 0 {
		_, rest = c.split(rest, c.cuts[n-1])
	}
	return bytes.Compare(bound, rest.Start) > 0 && rest.Contains(bound) && (len(c.last) == 0 || !c.passes(c.last, bound))
}

// split returns the parts of a range before and after a boundary, in the scan's direction.
func (c *scan) split(rng ports.KeyRange, bound []byte) (before, after ports.KeyRange) {
	low, high := ports.KeyRange{Start: rng.Start, End: bound}, ports.KeyRange{Start: bound, End: rng.End}
	if c.open.reverse {
		return high, low
	}
	return low, high
}

// cut removes and returns the part of the open range before the first cut.
func (c *scan) cut() RangeRead {
	part := c.open
	part.Range, c.open.Range = c.split(c.open.Range, c.cuts[0])
	c.open.seen, c.last, c.cuts = summary{}, c.last[:0], c.cuts[1:]
	return part
}

// consumed returns the part of the open range that the scan has read, and false if there is none. c may be nil.
func (c *scan) consumed() (RangeRead, bool) {
	if c == nil || len(c.last) == 0 {
		return RangeRead{}, false
	}
	part, bound := c.open, key.Next(c.last)
	if c.open.reverse {
		bound = bound[:len(c.last)]
	}
	part.Range, _ = c.split(part.Range, bound)
	return part, true
}

func (c *scan) fingerprint(h *sm.Hash) {
	c.open.fingerprint(h)
	h.Bytes(c.last)
	h.Keys(c.cuts)
	h.Int(c.pages)
	h.Int(c.uncut)
}
