package region

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// accepts reports whether a region serves a request with such keys or such a range. A batch that reads its keys finds
// those of other regions one by one. Other requests are refused as a whole: TiKV answers a single key like a batch, but
// clients of this cluster may rely on the region error.
func (g *Groups) accepts(x mvcc.Extent, req ports.Request) bool {
	if InRegion(x, req) {
		return true
	}
	switch req.(type) {
	case *ports.BatchGetRequest, *ports.BufferBatchGetRequest, *ports.RawBatchGetRequest, *ports.PrewriteRequest,
		*ports.FlushRequest, *ports.CommitRequest, *ports.BatchRollbackRequest, *ports.ResolveLockRequest,
		*ports.PessimisticLockRequest, *ports.PessimisticRollbackRequest, *ports.CheckSecondaryLocksRequest:
		g.Outside = true
	}
	return g.Outside
}

// InRegion reports whether a region has what a request is about: its keys, or, of a range, what the command demands.
func InRegion(x mvcc.Extent, req ports.Request) bool {
	// The most frequent commands do not take the way through ports.KeysOf.
	switch q := req.(type) {
	case *ports.GetRequest:
		return x.Contains(q.Key)
	case *ports.PrewriteRequest:
		for i := range q.Mutations {
			if !x.Contains(q.Mutations[i].Key) {
				return false
			}
		}
		return true
	case *ports.CommitRequest:
		for _, key := range q.Keys {
			if !x.Contains(key) {
				return false
			}
		}
		return true
	}
	return holdsOther(x, req)
}

// holdsOther is InRegion for the other commands.
func holdsOther(x mvcc.Extent, req ports.Request) bool {
	switch q := req.(type) {
	case *ports.ScanRequest:
		// What is out of bounds is refused before anything is sought.
		return x.Exceeded(q.Range, q.Reverse) || begins(q.Range, q.Reverse, x.Touches)
	case *ports.RawScanRequest:
		// Without a limit, nothing is sought (src/storage/raw/store.rs).
		return q.Limit == 0 || begins(q.Range, q.Reverse, x.TouchesRaw)
	case *ports.RawDeleteRangeRequest:
		// apply.rs: handle_delete_range
		return q.Range.Empty() || x.ContainsRaw(q.Range.Start) && x.TouchesRaw(q.Range.End, true)
	case *ports.RawCoprocessorRequest, *ports.UnsafeDestroyRangeRequest:
		return true // the region does not check their ranges
	case *ports.DeleteRangeRequest:
		return holdsRange(x, q)
	case *ports.SplitRegionRequest:
		return holdsBounds(x, q)
	case *ports.RawBatchScanRequest:
		// TiKV answers some without a search.
		return q.EachLimit == 0 || !mvcc.Ordered(q) ||
			!slices.ContainsFunc(q.Ranges, func(r ports.KeyRange) bool { return !begins(r, q.Reverse, x.TouchesRaw) })
	}
	return keysInRegion(x, req)
}

// keysInRegion reports whether a region contains the keys of a request (store/util.rs: check_key_in_region), and
// touches the start of each of its ranges.
func keysInRegion(x mvcc.Extent, req ports.Request) bool {
	contains, touches := x.Contains, x.Touches
	if req.Verb().Raw() {
		contains, touches = x.ContainsRaw, x.TouchesRaw
	}
	keys := ports.KeysOf(req)
	return keys.All(contains) && ports.RangesOf(req).All(func(r ports.KeyRange) bool { return touches(r.Start, false) })
}

// begins reports whether a region touches the bound at which the search of a range begins
// (store/region_snapshot.rs: should_seekable, which allows the end).
func begins(r ports.KeyRange, reverse bool, touches func(key []byte, upper bool) bool) bool {
	if reverse {
		return touches(r.End, true)
	}
	return touches(r.Start, false)
}

// holdsRange reports whether a region has all of a range that is deleted (raftstore: store/fsm/apply.rs:
// handle_delete_range). A range without keys is refused for that reason.
func holdsRange(x mvcc.Extent, q *ports.DeleteRangeRequest) bool {
	return Backwards(q.Range) || x.Contains(q.Range.Start) && x.Touches(q.Range.End, true)
}

// holdsBounds reports whether the keys at which a region is split lie in it.
func holdsBounds(x mvcc.Extent, q *ports.SplitRegionRequest) bool {
	return !slices.ContainsFunc(q.Keys, func(key []byte) bool {
		return !q.Raw && !x.Contains(key) || q.Raw && !x.ContainsRaw(key)
	})
}

// Backwards reports whether a range of transactional keys holds none. It has an end, even if that is the empty key:
// its encoded form is a key as any other (server/service/kv.rs: future_delete_range).
func Backwards(r ports.KeyRange) bool { return bytes.Compare(r.Start, r.End) >= 0 }
