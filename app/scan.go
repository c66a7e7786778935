package app

import (
	"bytes"
	"context"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// pager reads pages for a scan.
type pager interface {
	// page reads the next at most limit pairs of s.rest, and moves on with s.left.
	page(ctx context.Context, s *scan, limit int) ([]ports.KV, error)
	// check says why the scan cannot go on although its page is not used up.
	check(op string) error
}

// scan is one loop over a range.
type scan struct {
	op       string
	pages    pager
	settings scanSettings
	// pageLimit is the number of pairs that the next page may have. It is between shortPage and longPage.
	pageLimit, shortPage, longPage int
	// rest is what no page has covered yet, if more says that there is something.
	rest ports.KeyRange
	more bool
	// unrecorded is what rest was before the empty pages that the record for audits still lacks, nil if there are none.
	unrecorded *ports.KeyRange
	// list is the memory of the last page's list, for the next one.
	list []ports.KV
	// locks, if not nil, are those of a pessimistic transaction. It may have locked versions since their page was read,
	// or have another read timestamp than pageTS, which is that of the page, and 0 without one.
	locks  *txnLocks
	pageTS ports.Timestamp
	// view is what the pages are united with, and passed the key that came last, both for such a transaction.
	view   buffer.View
	passed []byte
	// client, if not nil, observes each page as a call, as no loop does, and cost is where that is reported.
	client *Client
	cost   *costs
}

// begin applies and checks the options.
func (s *scan) begin(c *Client, opts []ScanOption) error {
	for _, o := range opts {
		if o != nil {
			o.applyScan(&s.settings)
		}
	}
	rng := s.settings.rng
	_, ofSnapshot := s.pages.(*Snapshot)
	switch {
	case s.settings.limited && s.settings.limit <= 0:
		return misuse(s.op, "limit", "not positive")
	case s.settings.paged && s.settings.pageSize <= 0:
		return misuse(s.op, "PageSize", "not positive")
	case s.settings.sampled && s.settings.step <= 0:
		return misuse(s.op, "Sample", "not positive")
	case s.settings.sampled && !ofSnapshot:
		return misuse(s.op, "Sample", "only scans of snapshots take samples")
	case len(rng.End) > 0 && bytes.Compare(rng.Start, rng.End) > 0:
		return misuse(s.op, "range", "end before start")
	}
	k := &c.settings.knobs
	s.pageLimit, s.shortPage, s.longPage = k.ScanPage, k.ScanPage, k.LongPage()
	if s.settings.paged {
		n := min(s.settings.pageSize, s.longPage)
		s.pageLimit, s.shortPage, s.longPage = n, n, n
	}
	s.rest, s.more = rng, !rng.Empty()
	return nil
}

// run yields the union of the view and the pages until the range, the limit or the
// loop ends. No page is read before it is needed, so that leaving the loop leaves
// nothing behind.
func (s *scan) run(ctx context.Context, view *buffer.View, yield func(KV, error) bool) {
	var union buffer.Overlay
	s.unite(&union, view)
	for n, more := 0, true; more; {
		kv, found, err := s.advance(ctx, n, &union)
		if err != nil {
			yield(KV{}, err)
			return
		}
		if !found || !yield(kv, nil) {
			return
		}
		n++
		if s.locks == nil {
			n, more = s.runPage(n, union.Rest(), yield)
		}
	}
}

// runPage yields pairs that neither the view nor a lock can change, without asking the union for each of them. n pairs
// precede them; it returns how many there are now, and false when the scan has ended.
func (s *scan) runPage(n int, pairs []ports.KV, yield func(KV, error) bool) (int, bool) {
	for i := range pairs {
		if s.settings.limited && n >= s.settings.limit {
			return n, false
		}
		if err := s.pages.check(s.op); err != nil {
			yield(KV{}, err)
			return n, false
		}
		if !yield(s.pair(pairs[i], false), nil) {
			return n, false
		}
		n++
	}
	return n, true
}

// unite prepares the union of the view and the pages. It stays empty when the range is.
func (s *scan) unite(union *buffer.Overlay, view *buffer.View) {
	if s.locks != nil {
		s.view = *view
	}
	switch {
	case !s.more:
	case s.settings.reverse:
		union.InitDescending(view, s.rest)
	default:
		union.InitAscending(view, s.rest)
	}
}

// advance returns the pair that follows the first n, false when there is none.
func (s *scan) advance(ctx context.Context, n int, union *buffer.Overlay) (KV, bool, error) {
	if s.settings.limited && n >= s.settings.limit {
		return KV{}, false, nil
	}
	for {
		if s.locks != nil && s.pageTS != 0 && s.pageTS != s.locks.scanTS() {
			s.reread(union)
		}
		pair, want := union.Next()
		switch want {
		case buffer.WantEnd:
			return KV{}, false, nil
		case buffer.WantPage:
			page, err := s.next(ctx, n, union)
			if err != nil {
				return KV{}, false, err
			}
			union.Feed(page, s.more)
		case buffer.WantNothing:
			if err := s.pages.check(s.op); err != nil {
				return KV{}, false, err
			}
			if s.locks == nil {
				return s.pair(pair, union.FromView()), true, nil
			}
			s.passed = append(s.passed[:0], pair.Key...)
			if union.FromView() {
				return s.pair(pair, true), true, nil
			}
			if found, there := s.locks.current(pair); there {
				return s.pair(found, false), true, nil
			}
		}
	}
}

// reread gives up what is left of the page, which has another read timestamp than the next pair, and goes on behind
// the last one.
func (s *scan) reread(union *buffer.Overlay) {
	s.rest, s.pageTS = s.settings.rng, 0
	switch {
	case len(s.passed) == 0:
	case s.settings.reverse:
		s.rest.End = bytes.Clone(s.passed)
	default:
		s.rest.Start = append(bytes.Clone(s.passed), 0)
	}
	s.more = !s.rest.Empty()
	*union = buffer.Overlay{}
	s.unite(union, &s.view)
}

// next reads a page, no longer than what the limit leaves after n pairs, and what the
// view may hide of it: a transaction that takes the first pair and deletes it, again
// and again, needs one request each time.
func (s *scan) next(ctx context.Context, n int, union *buffer.Overlay) (page []ports.KV, err error) {
	if s.client != nil {
		defer s.client.observe(&ctx, &err, s.op, 0, s.cost).end(&err)
	}
	limit := s.pageLimit
	if s.settings.limited && s.settings.limit-n < limit {
		limit = s.settings.limit - n
		limit += union.Hidden(limit, s.pageLimit-limit)
	}
	page, err = s.pages.page(ctx, s, limit)
	s.resize(page)
	return page, err
}

// pageBytes is the length that pages are meant to have.
const pageBytes = 128 << 10

// resize sets the limit of the page that follows one. It is doubled after each full page, as long as pageBytes are
// enough for pairs of the same length: most of the cost of a request does not depend on the number of its pairs. If a
// loop ends early, the stores have read at most twice as many pairs in vain as the loop has used, or a short page.
func (s *scan) resize(page []ports.KV) {
	size := 0
	for i := range page {
		size += len(page[i].Key) + len(page[i].Value)
	}
	if size == 0 {
		return
	}
	if len(page) >= s.pageLimit {
		s.pageLimit *= 2
	}
	s.pageLimit = min(s.pageLimit, max(len(page)*pageBytes/size, s.shortPage), s.longPage)
}

// left notes what a page has left of the range, in memory of its own: what the
// machine says may share memory with the pairs, which become the caller's.
func (s *scan) left(rest ports.KeyRange, more bool) {
	if s.more = more; s.settings.reverse {
		s.rest.End = bytes.Clone(rest.End)
	} else {
		s.rest.Start = bytes.Clone(rest.Start)
	}
}

// holdBack leaves the last pair of a full page of a sample to the next page, which begins with it. A store counts from
// the beginning of each request, and would otherwise return the neighbour of that pair.
func (s *scan) holdBack(page []ports.KV) []ports.KV {
	last := page[len(page)-1].Key
	s.left(ports.KeyRange{Start: last, End: key.Next(last)}, true)
	return page[:len(page)-1]
}

// pair makes a pair the caller's own: what comes from the buffer is copied.
func (s *scan) pair(kv ports.KV, fromView bool) KV {
	out := KV{Key: kv.Key}
	if !s.settings.keysOnly {
		out.Value = present(kv.Value)
	}
	if fromView {
		out.Key, out.Value = bytes.Clone(out.Key), bytes.Clone(out.Value)
	}
	return out
}
