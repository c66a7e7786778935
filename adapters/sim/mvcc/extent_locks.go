package mvcc

import "github.com/tikvx/tikvx/ports"

// Pessimistic reports whether a key of the extent has a pessimistic lock.
func (e *Engine) Pessimistic(x Extent) bool {
	for at := e.keys.seekFunc(x.reachesStart); ; at = e.keys.next(at) {
		entry := e.keys.at(at)
		if entry == nil || x.reachesEnd(entry.key) {
			return false
		}
		if entry.value.lock != nil && entry.value.lock.pessimistic() {
			return true
		}
	}
}

// Oldest returns the minimum start_ts of the extent's Put and Delete locks, or [ports.MaxTimestamp] if there are none
// (components/resolved_ts/src/cmd.rs: decode_lock). For a flushed lock it calls large, which returns the transaction's
// min_commit_ts and whether the transaction is still running. A running transaction counts as min_commit_ts minus one,
// and a finished one is ignored (resolver.rs: oldest_transaction).
func (e *Engine) Oldest(x Extent, large func(start ports.Timestamp) (ports.Timestamp, bool)) ports.Timestamp {
	oldest := ports.MaxTimestamp
	for at := e.keys.seekFunc(x.reachesStart); ; at = e.keys.next(at) {
		entry := e.keys.at(at)
		if entry == nil || x.reachesEnd(entry.key) {
			return oldest
		}
		l := entry.value.lock
		switch {
		case l == nil || l.Kind != ports.KindPut && l.Kind != ports.KindDelete:
		case l.generation == 0:
			oldest = min(oldest, l.StartTS)
		default:
			if ts, running := large(l.StartTS); running {
				oldest = min(oldest, ts-1)
			}
		}
	}
}
