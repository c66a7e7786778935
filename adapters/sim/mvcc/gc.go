package mvcc

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Collect drops the extent's obsolete write records at or below the safe point, and returns their number
// (src/server/gc_worker/compaction_filter.rs: do_filter). It keeps each key's newest version at or below the safe
// point. If deletions is set, Collect also drops that version if the version is a Delete. TiKV drops such a Delete
// later, once no older version remains (txn/actions/gc.rs). Lock and Rollback records are dropped, even protected ones.
// Locks are kept.
//
// Afterwards a read below the safe point may miss versions. A late request of a transaction that old no longer detects
// write conflicts or its own rollback.
func (e *Engine) Collect(x Extent, safePoint ports.Timestamp, deletions bool) int {
	e.intactFrom = max(e.intactFrom, safePoint)
	e.collectRaw(safePoint)
	if len(e.freeLocks) > maxSpare {
		e.freeLocks = nil
	}
	dropped := 0
	for at := e.keys.seekFunc(x.reachesStart); ; {
		entry := e.keys.at(at)
		if entry == nil || !x.Contains(entry.key) {
			return dropped
		}
		if first, last, newest := entry.value.garbage(safePoint, deletions); first+newest-last > 0 {
			entry = e.mutable(entry)
			writes := slices.Delete(entry.value.writes, last+1, newest+1)
			entry.value.writes = shrink(slices.Delete(writes, 0, first))
			dropped += first + newest - last
		}
		if len(entry.value.writes) == 0 && entry.value.lock == nil {
			at = e.keys.remove(at)
		} else {
			at = e.keys.next(at)
		}
	}
}

// maxSpare bounds the unused memory that [Engine.Collect] keeps for reuse. Collect frees the list of free locks if it
// is longer than maxSpare, and shrinks a key's array of write records only if more than maxSpare slots are unused.
const maxSpare = 64

// shrink returns the write records in a smaller array if theirs is mostly unused.
func shrink(writes []Write) []Write {
	if cap(writes)-len(writes) > max(len(writes), maxSpare) {
		return append([]Write(nil), writes...)
	}
	return writes
}

// garbage returns the indexes of the write records to drop: [0, first) and (last, newest].
func (c *columns) garbage(safePoint ports.Timestamp, deletions bool) (first, last, newest int) {
	newest = c.newest(safePoint)
	last = newest
	for last >= 0 && !c.writes[last].changesData() {
		last--
	}
	if last < 0 || c.writes[last].Kind != ports.KindPut && deletions {
		return last + 1, last, newest
	}
	return last, last, newest
}
