package mvcc

import (
	"maps"

	"github.com/tikvx/tikvx/ports"
)

// staleLock is a Put or Delete lock that no longer exists, but that the leader's resolved-ts component still tracks. It
// holds back the region's safe-ts. The component misses a range deletion (components/resolved_ts/src/cmd.rs:
// group_row_changes). In TiKV 8.5 it also misses a rollback that only marks another transaction's write record
// (decode_write).
type staleLock struct {
	key     []byte
	startTS ports.Timestamp
	flushed bool
}

// keepTracking records that a key's lock is being removed without the resolved-ts component noticing. The component
// tracks one lock of a key, the earliest (resolver.rs: track_normal_lock).
func (e *Engine) keepTracking(at *entry[columns]) {
	l := at.value.lock
	if l == nil || !l.mayWrite() {
		return
	}
	if _, tracked := e.staleLocks[string(at.key)]; tracked {
		return
	}
	if e.staleLocks == nil {
		e.staleLocks = map[string]staleLock{}
	}
	e.staleLocks[string(at.key)] = staleLock{key: at.key, startTS: l.StartTS, flushed: l.generation > 0}
}

// trackStaleLocks updates the stale locks for a batch that is about to be applied. A commit or rollback on a key ends
// the tracking of the key's lock, whichever transaction that lock belongs to. A one-phase commit does not (cmd.rs:
// encode_rows; endpoint.rs: track_change_log).
func (e *Engine) trackStaleLocks(b *batch) {
	var written *entry[columns]
	for i := range b.changes {
		c, ends := &b.changes[i], false
		switch {
		case c.kind == putWrite && c.write.hasGCFence && !e.TiKV85: // the removal of the lock decides
		case c.kind == putWrite && c.write.hasGCFence:
			written = c.entry
			if txnLock(c.entry, c.write.CommitTS) != nil {
				e.keepTracking(c.entry)
			}
		case len(e.staleLocks) == 0:
		case c.kind == putWrite:
			written = c.entry
			l := txnLock(c.entry, c.write.StartTS)
			ends = c.write.Kind == ports.KindRollback || l != nil && l.mayWrite()
		case c.kind == deleteLock:
			l := c.entry.value.lock
			ends = c.entry != written && l != nil && !l.inMemory && len(l.Shared()) <= 1
		}
		if ends {
			delete(e.staleLocks, string(c.entry.key))
		}
	}
}

// RescanLocks makes the extent's safe-ts forget the locks that no longer exist. TiKV scans a region's locks again after
// a split, a merge and a change of leader (components/resolved_ts/src/endpoint.rs: region_updated, register_region).
func (e *Engine) RescanLocks(x Extent) {
	maps.DeleteFunc(e.staleLocks, func(_ string, l staleLock) bool { return x.Contains(l.key) })
}
