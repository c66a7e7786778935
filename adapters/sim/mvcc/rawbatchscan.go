package mvcc

import (
	"bytes"

	"github.com/tikvx/tikvx/ports"
)

// BatchScan scans the ranges in order, and reads at most EachLimit pairs from each. One empty range fails the whole
// request (src/storage/mod.rs: raw_batch_scan, check_key_ranges).
func (r Raw) BatchScan(req *ports.RawBatchScanRequest, x Extent, reply *ports.RawBatchScanReply) {
	switch family, text := r.family(req.CF); {
	case family == nil:
		reply.Pairs = append(reply.Pairs, ports.Pair{Err: abort("%s", text)})
		return
	case !Ordered(req):
		reply.Pairs = append(reply.Pairs, ports.Pair{Err: abort("Invalid KeyRanges")})
		return
	}
	for i := range req.Ranges {
		var part ports.RawScanReply
		r.Scan(&ports.RawScanRequest{
			Range: effectiveRange(req, i), Limit: req.EachLimit, KeyOnly: req.KeyOnly, Reverse: req.Reverse, CF: req.CF,
		}, x, &part)
		reply.Pairs = append(reply.Pairs, part.Pairs...)
	}
}

// effectiveRange returns the i-th range to scan. If the range is unbounded in the scan's direction, the range ends
// where the next range begins.
func effectiveRange(req *ports.RawBatchScanRequest, i int) ports.KeyRange {
	span := req.Ranges[i]
	switch last := i+1 == len(req.Ranges); {
	case last:
	case req.Reverse && len(span.Start) == 0:
		span.Start = req.Ranges[i+1].End
	case !req.Reverse && len(span.End) == 0:
		span.End = req.Ranges[i+1].Start
	}
	return span
}

// Ordered reports whether every range of a batch scan is non-empty.
func Ordered(req *ports.RawBatchScanRequest) bool {
	for i, r := range req.Ranges {
		span := effectiveRange(req, i)
		// In a reverse scan, the range is empty if it extends to a next range that begins at the end of the key space.
		empty := req.Reverse && len(r.Start) == 0 && i+1 < len(req.Ranges) && len(req.Ranges[i+1].End) == 0
		if empty || len(span.End) > 0 && bytes.Compare(span.Start, span.End) >= 0 {
			return false
		}
	}
	return true
}
