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
// and a finished one is ignored (resolver.rs: oldest_transaction). Locks whose removal TiKV has missed count,
// too, until [Engine.RescanLocks].
func (e *Engine) Oldest(x Extent, large func(start ports.Timestamp) (ports.Timestamp, bool)) ports.Timestamp {
	oldest := ports.MaxTimestamp
	track := func(start ports.Timestamp, flushed bool) {
		if !flushed {
			oldest = min(oldest, start)
		} else if ts, running := large(start); running {
			oldest = min(oldest, ts-1)
		}
	}
	for _, l := range e.staleLocks {
		if x.Contains(l.key) {
			track(l.startTS, l.flushed)
		}
	}
	for at := e.keys.seekFunc(x.reachesStart); ; at = e.keys.next(at) {
		entry := e.keys.at(at)
		if entry == nil || x.reachesEnd(entry.key) {
			return oldest
		}
		if l := entry.value.lock; l != nil && l.mayWrite() {
			track(l.StartTS, l.generation > 0)
		}
	}
}
