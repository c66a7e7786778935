package app

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/raw"
	"github.com/tikvx/tikvx/ports"
)

const (
	// prefetchRanges is the number of ranges whose first pages are prefetched concurrently.
	prefetchRanges = 16
	// prefetchTimeout limits the wait for prefetched pages. A page that takes longer is read when the loop needs it.
	prefetchTimeout = 200 * time.Millisecond
)

// ScanRanges scans several ranges in the given order, each as [Raw.Scan] does. The options apply to each range
// separately: [Limit] caps the pairs per range, and [From], [After] and [Before] narrow each range. [Range] and
// [Prefix] cause [ErrMisuse].
//
// The first pages of up to 16 ranges are prefetched concurrently, so that short ranges do not cost a round trip each.
// The loop therefore does not see its own writes to a page that is already prefetched.
func (r *Raw) ScanRanges(ctx context.Context, ranges []KeyRange, opts ...ScanOption) iter.Seq2[KV, error] {
	const op = "raw scan of ranges"
	return observeSeq(r.client, ctx, op, r.settings.cost, func(ctx context.Context, yield yieldPair) {
		scans, err := r.beginRanges(ctx, op, ranges, opts)
		if err != nil {
			yield(KV{}, err)
			return
		}
		for len(scans) > 0 {
			n := min(len(scans), prefetchRanges)
			r.prefetch(ctx, scans[:n])
			for i := range scans[:n] {
				if !scans[i].run(ctx, yield) {
					return
				}
			}
			scans = scans[n:]
		}
	})
}

// rangeScan is the scan of one range, whose first page may be prefetched.
type rangeScan struct {
	scan
	raw *Raw
	// first is the prefetched page. If more is set, rest is the range after that page. All three are valid only if
	// prefetched is set.
	first      []ports.KV
	rest       ports.KeyRange
	more       bool
	prefetched bool
}

// beginRanges validates the ranges and options, and returns a scan for each non-empty range.
func (r *Raw) beginRanges(ctx context.Context, op string, ranges []KeyRange, opts []ScanOption) ([]rangeScan, error) {
	all := scan{op: op}
	if err := r.beginScan(ctx, &all, opts); err != nil {
		return nil, err
	}
	if rng := all.settings.base; rng.Start != nil || rng.End != nil {
		return nil, misuse(op, "Range", "the ranges are an argument of the call")
	}
	scans := make([]rangeScan, 0, len(ranges))
	for i, rng := range ranges {
		s := rangeScan{scan: scan{op: op}, raw: r}
		if err := s.begin(r.client, append(slices.Clip(opts), Range(rng.Start, rng.End))); err != nil {
			return nil, misuse(op, fmt.Sprintf("range %d", i), "end before start")
		}
		if s.scan.more {
			scans = append(scans, s)
		}
	}
	return scans, nil
}

// prefetch reads the first page of each range. It ignores errors: a failed page is read again when the loop reaches it,
// so that the error is yielded in order.
func (r *Raw) prefetch(ctx context.Context, scans []rangeScan) {
	if len(scans) == 1 {
		return
	}
	first := &scans[0].scan
	limit := first.pageLimit
	if first.settings.hasLimit {
		limit = min(limit, first.settings.limit)
	}
	ranges := make([]ports.KeyRange, len(scans))
	for i := range scans {
		ranges[i] = scans[i].scan.rest
	}
	o := poolsOf(r.client).firstPages.Op()
	defer o.Release()
	deadline := min(r.client.deadline(ctx), r.client.driver.Now().Add(prefetchTimeout))
	o.Machine.Init(ranges, limit, first.settings.reverse, first.settings.keysOnly, r.settings.options, deadline)
	if o.Run(ctx) != nil {
		return
	}
	for i := range scans {
		if s, page := &scans[i], o.Machine.Page(i); !page.Failure().Failed() {
			s.first, s.prefetched = page.Pairs(), true
			s.rest, s.more = page.Next()
		}
	}
}

// run yields the pairs of one range. It returns false after an error, or if the caller broke out of the loop.
func (s *rangeScan) run(ctx context.Context, yield yieldPair) bool {
	var noWrites buffer.View
	ok := true
	s.pages = s
	s.scan.run(ctx, &noWrites, func(kv KV, err error) bool {
		ok = yield(kv, err) && err == nil
		return ok
	})
	s.first = nil
	return ok
}

// page implements pager.
func (s *rangeScan) page(ctx context.Context, base *scan, limit int) ([]ports.KV, error) {
	if !s.prefetched {
		return s.raw.page(ctx, base, limit)
	}
	s.prefetched = false
	base.setRest(s.rest, s.more)
	return s.first, nil
}

// check implements pager.
func (s *rangeScan) check(string) error { return nil }

var _ [raw.MaxRanges - prefetchRanges]struct{} // compile-time check: prefetchRanges <= raw.MaxRanges
