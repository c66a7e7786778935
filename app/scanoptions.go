package app

import (
	"bytes"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// ScanOption shapes a scan; see [Snapshot.Scan], [Txn.Scan] and [Raw.Scan].
type ScanOption interface{ applyScan(*scanSettings) }

type scanSettings struct {
	// rng is the range to scan: the part of chosen, which Range or Prefix has set, that lies within the bounds of From,
	// After and Before.
	rng, chosen, bounds ports.KeyRange

	limit             int
	limited           bool
	reverse, keysOnly bool
	// pageSize and step count if paged and sampled say so.
	pageSize, step int
	paged, sampled bool
}

// Range bounds a scan to the keys from start on and before end. An empty start is
// the first key, an empty end means no upper bound; that is also the default. An end
// before the start is [ErrMisuse].
//
// A scan has one range: of several [Range] and [Prefix] options the last one counts. [From], [After] and [Before]
// narrow it.
func Range(start, end []byte) ScanOption {
	return rangeOption{bytes.Clone(start), bytes.Clone(end)}
}

// Prefix bounds a scan to the keys that begin with prefix. It takes the place of an earlier
// [Range]. To page through a prefix, add [After].
func Prefix(prefix []byte) ScanOption {
	return rangeOption{bytes.Clone(prefix), key.PrefixEnd(prefix)}
}

type rangeOption ports.KeyRange

func (o rangeOption) applyScan(s *scanSettings) {
	s.chosen = ports.KeyRange(o)
	s.narrow()
}

// From leaves out the keys that are less than start. Like [After] and [Before] it only narrows the range of a scan: all
// of these options apply, in any order and together with [Range] or [Prefix], and if they leave no key, the scan is
// empty. They compare keys in the same way with [Reverse]. An empty key leaves out nothing.
func From(start []byte) ScanOption { return boundsOption{Start: bytes.Clone(start)} }

// After leaves out last and the keys that are less; see [From]. With the last key of a page it gives the next page, and
// with an empty key the first one.
func After(last []byte) ScanOption {
	if len(last) == 0 {
		return boundsOption{}
	}
	return boundsOption{Start: key.Next(last)}
}

// Before leaves out end and the keys that are greater; see [From]. In a scan with [Reverse], the last key of a page
// gives the next page, and an empty key the first one.
func Before(end []byte) ScanOption { return boundsOption{End: bytes.Clone(end)} }

type boundsOption ports.KeyRange

func (o boundsOption) applyScan(s *scanSettings) {
	s.bounds = intersection(s.bounds, ports.KeyRange(o))
	s.narrow()
}

// narrow computes the range to scan. A chosen range that is empty stays as it is, so that an end before its start is
// still reported.
func (s *scanSettings) narrow() {
	if s.rng = s.chosen; !s.chosen.Empty() {
		s.rng = intersection(s.chosen, s.bounds)
	}
}

// intersection returns the keys that lie in both ranges. If there are none, its end equals its start.
func intersection(a, b ports.KeyRange) ports.KeyRange {
	if bytes.Compare(b.Start, a.Start) > 0 {
		a.Start = b.Start
	}
	if before(b.End, a.End) {
		a.End = b.End
	}
	if a.Empty() {
		a.End = a.Start
	}
	return a
}

// Limit ends a scan after n pairs. The default is no limit; n must be positive.
func Limit(n int) ScanOption { return limitOption(n) }

type limitOption int

func (o limitOption) applyScan(s *scanSettings) { s.limit, s.limited = int(o), true }

// Reverse scans from the end of the range to its start.
func Reverse() ScanOption { return reverseOption{} }

type reverseOption struct{}

func (reverseOption) applyScan(s *scanSettings) { s.reverse = true }

// KeysOnly leaves values nil, and on the stores.
func KeysOnly() ScanOption { return keysOnlyOption{} }

type keysOnlyOption struct{}

func (keysOnlyOption) applyScan(s *scanSettings) { s.keysOnly = true }

// PageSize lets each request of a scan ask for at most n pairs; n must be positive, and more than 1,024 count as 1,024.
// By default pages begin with 256 pairs and grow while the pairs are short. A page is in memory as a whole, so that
// scans of large values need smaller ones.
func PageSize(n int) ScanOption { return pageSizeOption(n) }

type pageSizeOption int

func (o pageSizeOption) applyScan(s *scanSettings) { s.pageSize, s.paged = int(o), true }

// Sample returns the first pair and every n-th after it, for instance to choose keys for [Admin.SplitRegions]; n must
// be positive. The stores read all pairs and send only these. They count anew in each region, and from a key whose lock
// the scan had to resolve, so that two pairs can be closer there. Scans of transactions and of raw keys with this
// option are [ErrMisuse].
func Sample(n int) ScanOption { return sampleOption(n) }

type sampleOption int

func (o sampleOption) applyScan(s *scanSettings) { s.step, s.sampled = int(o), true }
