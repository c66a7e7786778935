package app

import (
	"bytes"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// ScanOption configures a scan; see [Snapshot.Scan], [Txn.Scan] and [Raw.Scan].
type ScanOption interface{ applyScan(*scanSettings) }

type scanSettings struct {
	// keyRange is the range to scan: the intersection of base, which Range or Prefix sets, and bounds, which From, After
	// and Before set.
	keyRange, base, bounds ports.KeyRange

	limit             int
	hasLimit          bool
	reverse, keysOnly bool
	// pageSize is valid if hasPageSize is set, and sampleStep if sampled is set.
	pageSize, sampleStep int
	hasPageSize, sampled bool
	// longPages is set by [access.LongPages], and exactPages by [access.ExactPageSize].
	longPages, exactPages bool
	// frozen is set for a scan of a reader from [access.FreezeWrites].
	frozen *frozenReader
}

// Range restricts a scan to the keys in [start, end). An empty start means no lower bound, and an empty end no upper
// bound; both are the default. An end before the start causes [ErrMisuse].
//
// A scan has one range: of several [Range], [Within] and [Prefix] options the last one applies. [From], [After] and
// [Before] narrow it.
func Range(start, end []byte) ScanOption {
	return rangeOption{bytes.Clone(start), bytes.Clone(end)}
}

// Within is [Range] for a [KeyRange], such as one of package app/tuple.
func Within(r KeyRange) ScanOption { return Range(r.Start, r.End) }

// Prefix restricts a scan to the keys that begin with prefix. It replaces an earlier [Range]. To page through a prefix,
// add [After].
func Prefix(prefix []byte) ScanOption {
	return rangeOption{bytes.Clone(prefix), key.PrefixEnd(prefix)}
}

type rangeOption ports.KeyRange

func (o rangeOption) applyScan(s *scanSettings) {
	s.base = ports.KeyRange(o)
	s.narrow()
}

// From excludes the keys that are less than start. Like [After] and [Before], it only narrows the range of a scan: all
// these options apply, in any order and together with [Range] or [Prefix]. If they exclude every key, the scan is
// empty. [Reverse] does not change their meaning. An empty key excludes nothing.
func From(start []byte) ScanOption { return boundsOption{Start: bytes.Clone(start)} }

// After excludes last and all smaller keys; see [From]. For pagination, pass the last key of the previous page, or an
// empty key for the first page.
func After(last []byte) ScanOption {
	if len(last) == 0 {
		return boundsOption{}
	}
	return boundsOption{Start: key.Next(last)}
}

// Before excludes end and all greater keys; see [From]. For pagination with [Reverse], pass the last key of the
// previous page, or an empty key for the first page.
func Before(end []byte) ScanOption { return boundsOption{End: bytes.Clone(end)} }

type boundsOption ports.KeyRange

func (o boundsOption) applyScan(s *scanSettings) {
	s.bounds = key.Intersection(s.bounds, ports.KeyRange(o))
	s.narrow()
}

// narrow computes keyRange. An empty base range is kept unchanged, so that an end before the start is still rejected.
func (s *scanSettings) narrow() {
	if s.keyRange = s.base; !s.base.Empty() {
		s.keyRange = key.Intersection(s.base, s.bounds)
	}
}

// Limit ends a scan after n pairs; it is unrelated to [Limits], which bounds sizes, and to [Unlimited], which concerns
// resource control. The default is no limit; n must be positive.
func Limit(n int) ScanOption { return limitOption(n) }

type limitOption int

func (o limitOption) applyScan(s *scanSettings) { s.limit, s.hasLimit = int(o), true }

// Reverse scans from the end of the range to its start.
func Reverse() ScanOption { return reverseOption{} }

type reverseOption struct{}

func (reverseOption) applyScan(s *scanSettings) { s.reverse = true }

// KeysOnly makes a scan return nil values. The stores do not send the values.
func KeysOnly() ScanOption { return keysOnlyOption{} }

type keysOnlyOption struct{}

func (keysOnlyOption) applyScan(s *scanSettings) { s.keysOnly = true }

// PageSize makes each request of a scan ask for n pairs; n must be positive, and is capped at 1,024. By default the
// first page has 256 pairs, and later pages aim at 1 MiB, judging by the pairs of the page before.
//
// TiKV limits a page only in pairs. So the first page can have 256 large values, and a page that follows small values
// up to 1,024. With values of 200 kB, that makes 51 MB and 205 MB. A page is held in memory, and delays other responses
// from its store. Set PageSize if that is too much.
func PageSize(n int) ScanOption { return pageSizeOption(n) }

type pageSizeOption int

func (o pageSizeOption) applyScan(s *scanSettings) { s.pageSize, s.hasPageSize = int(o), true }

// Sample makes a scan return the first pair and every n-th pair after it, for instance to choose keys for
// [Admin.SplitRegions]; n must be positive. The stores read all pairs and send only the sampled pairs. The count
// restarts in each region, and at a key whose lock the scan had to resolve, so two pairs can be closer together there.
// A scan of a transaction or of raw keys fails with [ErrMisuse] if it has this option.
func Sample(n int) ScanOption { return sampleOption(n) }

type sampleOption int

func (o sampleOption) applyScan(s *scanSettings) { s.sampleStep, s.sampled = int(o), true }
