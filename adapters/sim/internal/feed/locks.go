package feed

import (
	"time"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// lockScanTime is how long a region's first registration takes for each lock that it collects (initializer.rs:
// async_incremental_scan).
const lockScanTime = time.Microsecond

// lockHeap counts the locks in a registration's range by start_ts (delegate.rs: Downstream.lock_heap).
type lockHeap map[ports.Timestamp]int

// track updates the region's locks, and the heaps of the registrations that get the rows (delegate.rs: push_lock,
// pop_lock).
func (srv *Server) track(o *observedRegion, rows []mvcc.FeedRow) {
	for i := range rows {
		row := &rows[i]
		start, tracked := o.locks[string(row.Key)]
		switch prewrite, same := row.Kind == ports.RowPrewrite, tracked && start == row.StartTS; {
		case prewrite && !same:
			if tracked {
				srv.checkReplacedLock(o)
				srv.countLock(o, row.Key, start, -1)
			}
			o.locks[string(row.Key)] = row.StartTS
			srv.countLock(o, row.Key, row.StartTS, 1)
		case !prewrite && same:
			delete(o.locks, string(row.Key))
			srv.countLock(o, row.Key, start, -1)
		}
	}
}

// checkReplacedLock handles the prewrite of a key for which the region still tracks another transaction's lock, because
// that lock was removed without a write record. TiKV asserts that this never happens: before 8.5.4 at any time
// (delegate.rs: push_lock), and since then while it collects the region's locks (finish_prepare_lock_tracker).
func (srv *Server) checkReplacedLock(o *observedRegion) {
	switch meta := o.endpoint.store.Meta(); {
	case ports.StoreLacks(&meta, ports.FeatureWatches):
		srv.crash = "the change feed of TiKV " + meta.Version + " still tracks another transaction's lock on the key"
	case srv.Now() < o.preparedAt:
		srv.crash = "the change feed is collecting the region's locks, and has another transaction's lock on the key"
	}
}

// countLock adds n to the count of a transaction's locks, in the heap of each registration that gets the key's rows
// (delegate.rs: sink_downstream_tidb).
func (srv *Server) countLock(o *observedRegion, key []byte, start ports.Timestamp, n int) {
	for _, r := range o.registrations {
		if r.heap == nil || !r.getsRows(key) {
			continue
		}
		r.heap[start] += n
		if r.heap[start] < 0 {
			srv.crash = "a registration's count of the transaction's locks becomes negative"
		}
		if r.heap[start] <= 0 {
			delete(r.heap, start)
		}
	}
}

// getsRows reports whether the registration gets the rows of a key (delegate.rs: contains_raw_key).
func (r *registration) getsRows(key []byte) bool { return r.whole || r.rows.Contains(key) }

// oldestLock returns the lowest start_ts in the registration's heap, or [ports.MaxTimestamp] if the heap is empty. Its
// first call builds the heap. A pipelined transaction's locks also count with their start_ts here, unlike in the
// computation of safe-ts (delegate.rs: on_min_ts).
func (r *registration) oldestLock() ports.Timestamp {
	if r.heap == nil {
		r.heap = lockHeap{}
		for key, start := range r.observed.locks {
			if r.extent.Contains([]byte(key)) {
				r.heap[start]++
			}
		}
	}
	oldest := ports.MaxTimestamp
	for start := range r.heap {
		oldest = min(oldest, start)
	}
	return oldest
}
