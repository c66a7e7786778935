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
	// scanAhead is the number of ranges whose first pages are read at the same time.
	scanAhead = 16
	// aheadTime is how long all of them are waited for. Those that take longer are read when the loop needs them.
	aheadTime = 200 * time.Millisecond
)

// ScanRanges reads several ranges in the given order, each as [Raw.Scan] does. The options are those of each range:
// [Limit] bounds the pairs of one range, not of all, and [From], [After] and [Before] narrow each one. [Range] and
// [Prefix] are [ErrMisuse].
//
// The beginnings of up to 16 ranges are read at the same time, so that short ranges do not cost a wait each. What the
// body of the loop writes into a later one of them is therefore not seen.
func (r *Raw) ScanRanges(ctx context.Context, ranges []KeyRange, opts ...ScanOption) iter.Seq2[KV, error] {
	const op = "raw scan of ranges"
	return observeSeq(r.client, ctx, op, r.settings.cost, func(ctx context.Context, yield yieldPair) {
		scans, err := r.beginRanges(ctx, op, ranges, opts)
		if err != nil {
			yield(KV{}, err)
			return
		}
		for len(scans) > 0 {
			n := min(len(scans), scanAhead)
			r.readAhead(ctx, scans[:n])
			for i := range scans[:n] {
				if !scans[i].run(ctx, yield) {
					return
				}
			}
			scans = scans[n:]
		}
	})
}

// rangeScan is the scan of one range, whose first page was read ahead.
type rangeScan struct {
	scan
	raw *Raw
	// first are the pairs of the first page, and rest what it has left of the range if more is set. They are used if
	// read is set.
	first []ports.KV
	rest  ports.KeyRange
	more  bool
	read  bool
}

// beginRanges checks the ranges and the options before anything is sent. It returns the scans of the ranges that are
// not empty.
func (r *Raw) beginRanges(ctx context.Context, op string, ranges []KeyRange, opts []ScanOption) ([]rangeScan, error) {
	all := scan{op: op}
	if err := r.begin(ctx, &all, opts); err != nil {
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

// readAhead reads the first page of each range. One that fails is read again when the loop comes to it, which then gets
// the error in its place.
func (r *Raw) readAhead(ctx context.Context, scans []rangeScan) {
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
	deadline := min(r.client.deadline(ctx), r.client.driver.Now().Add(aheadTime))
	o.Machine.Init(ranges, limit, first.settings.reverse, first.settings.keysOnly, r.settings.options, deadline)
	if o.Run(ctx) != nil {
		return
	}
	for i := range scans {
		if s, page := &scans[i], o.Machine.Page(i); !page.Failure().Failed() {
			s.first, s.read = page.Pairs(), true
			s.rest, s.more = page.Next()
		}
	}
}

// run yields the pairs of a range. It returns false if the loop is left, or after an error.
func (s *rangeScan) run(ctx context.Context, yield yieldPair) bool {
	var nothing buffer.View
	goesOn := true
	s.pages = s
	s.scan.run(ctx, &nothing, func(kv KV, err error) bool {
		goesOn = yield(kv, err) && err == nil
		return goesOn
	})
	s.first = nil
	return goesOn
}

// page implements pager.
func (s *rangeScan) page(ctx context.Context, of *scan, limit int) ([]ports.KV, error) {
	if !s.read {
		return s.raw.page(ctx, of, limit)
	}
	s.read = false
	of.setRest(s.rest, s.more)
	return s.first, nil
}

// check implements pager.
func (s *rangeScan) check(string) error { return nil }

var _ [raw.MaxRanges - scanAhead]struct{} // each range needs an address
