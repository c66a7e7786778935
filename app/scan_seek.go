package app

import (
	"bytes"
	"sort"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// Seek moves to the first pair of the iterator's range whose key is at least target, or with [Reverse] at most target,
// and reports whether there is one. Next continues after that pair. An empty target moves to the iterator's first pair.
//
// A target beyond the current pair costs no request if the answer is in the page that the iterator has read. Seek can
// also move back, or restart an iterator that has reached the end of its range, and then reads a new page. After Close
// or an error it returns false; see [Iterator.Err].
//
// [Limit] counts all pairs that Next and Seek have returned. With [Sample], each Seek reads a new page, and the count
// restarts. A transaction's iterator still sees the writes as they were when it was created.
//
// For [Serializable], each Seek begins a new scan, so the commit does not validate the keys that were skipped. Each of
// these scans counts towards [MaxSerializableReads], and costs the commit a request, even if the Seek has sent none.
func (i *Iterator) Seek(target []byte) bool {
	s := &i.scan
	if s.pages == nil {
		i.reportError()
		return false
	}
	rng := key.Intersection(i.keyRange, rangeFrom(target, s.settings.reverse))
	// The caller may have modified the pairs that it has received, so only the rest of the page can be used.
	isAhead := i.pair.Key != nil && !rng.Contains(i.lastKey)
	s.seek(rng, &i.overlay, isAhead)
	i.isExhausted = false
	return i.Next()
}

// rangeFrom returns the keys from target on, in the direction of a scan. It copies target.
func rangeFrom(target []byte, reverse bool) ports.KeyRange {
	if reverse && len(target) > 0 {
		return ports.KeyRange{End: key.Next(target)}
	}
	return ports.KeyRange{Start: bytes.Clone(target)}
}

// seek turns s into a new scan of rng, which ends where the old range does. isAhead is set if rng begins after the last
// pair that s has returned. The new scan then keeps the rest of the page.
func (s *scan) seek(rng ports.KeyRange, overlay *buffer.Overlay, isAhead bool) {
	unread, rest, more := overlay.Unread(), s.rest, s.more
	keepsPage := isAhead && !rng.Empty() && s.settings.sampleStep <= 1 && (s.txn == nil || s.txn.ahead.Key == nil)
	s.settings.keyRange = rng
	s.witnessed = s.witnessed.ContinueIn(rng)
	view := s.txn.seek(&s.settings)
	if !s.settings.hasPageSize { // pages grow only while their pairs are used
		s.pageLimit = min(s.pageLimit, s.client.settings.knobs.ScanPage)
	}
	s.rest, s.more = rng, !rng.Empty()
	*overlay = buffer.Overlay{}
	s.initOverlay(overlay, &view)
	if keepsPage {
		skipped := sort.Search(len(unread), func(i int) bool { return rng.Contains(unread[i].Key) })
		s.rest, s.more = key.Intersection(rest, rng), more
		overlay.Feed(unread[skipped:], more)
	}
}

// seek ends the scan's read range after the last pair, and begins another for the new settings. It returns the writes
// that the scan merges. x may be nil.
func (x *txnScan) seek(settings *scanSettings) buffer.View {
	if x == nil {
		return buffer.View{}
	}
	x.stop()
	x.id = x.txn.sawScanBegin(settings, x.view)
	x.lastKey, x.ahead = x.lastKey[:0], ports.KV{}
	return x.view
}
