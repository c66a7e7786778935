package mvcc

import (
	"fmt"

	"github.com/tikvx/tikvx/ports"
)

// PrepareFlashback rolls back all locks in the range and extent, except the flashback's own lock. It then prewrites the
// first key that changed after the target version, with that version's value. This lock keeps the region's resolved
// timestamp from advancing (txn/actions/flashback_to_version.rs: rollback_locks, prewrite_flashback_key;
// txn/commands/flashback_to_version_read_phase.rs).
func (e *Engine) PrepareFlashback(q *ports.PrepareFlashbackToVersionRequest, x Extent) {
	b := e.begin()
	e.forEachLock(x, func(at *entry[columns]) {
		if !q.Range.Contains(at.key) {
			return
		}
		l := at.value.lock
		if l.shared == nil && l.StartTS != q.StartTS {
			rollbackLock(b, at, l)
		}
		for i := range l.Shared() {
			// Master only removes a pessimistic member whose transaction has committed the key (check_txn_status.rs:
			// rollback_shared_member_record).
			member := &l.Shared()[i]
			if record := at.value.commitRecord(member.StartTS); !e.TiKV85 && member.pessimistic() && record.committed() {
				b.unlock(at, member.StartTS, 0)
				continue
			}
			rollbackLock(b, at, member)
		}
	})
	e.apply(b)
	first := e.firstChanged(q.Range, x, q.Version)
	if first == nil || first.value.lock != nil {
		return
	}
	// TiKV uses the encoded key as the primary. No key matches that primary, so a rollback of this lock is unprotected.
	l := Lock{Kind: ports.KindDelete, Primary: AppendEncoded(nil, first.key), StartTS: q.StartTS, TxnSize: 1}
	if w := first.value.visible(q.Version); w != nil {
		l.Kind, l.Value = ports.KindPut, w.Value
	}
	b = e.begin()
	b.putLock(first, &l)
	e.apply(b)
}

// Flashback restores every key that changed after the target version, and commits the lock of [Engine.PrepareFlashback]
// (flashback_to_version_write, commit_flashback_key, check_flashback_commit). text is an error message or empty.
// prepared is false if neither that lock nor its commit record exists, or if the lock exists but the region is not in
// flashback. A finished flashback may be repeated.
func (e *Engine) Flashback(
	q *ports.FlashbackToVersionRequest, x Extent, inFlashback bool,
) (text string, prepared bool) {
	if q.CommitTS <= q.StartTS {
		return fmt.Sprintf("Invalid transaction tso with start_ts:%d, commit_ts:%d", q.StartTS, q.CommitTS), true
	}
	first := e.firstChanged(q.Range, x, q.Version)
	if first == nil {
		return "", true
	}
	if first.value.lock == nil {
		return "", first.value.hasCommit(q.StartTS, q.CommitTS)
	}
	l := first.value.lock
	if l.shared != nil || l.StartTS != q.StartTS || !inFlashback {
		return "", false
	}
	b := e.begin()
	e.restore(b, q, x, first, false)
	b.putWrite(first, Write{CommitTS: q.CommitTS, StartTS: q.StartTS, Kind: l.Kind, Value: l.Value})
	b.unlock(first, q.StartTS, q.CommitTS)
	e.apply(b)
	return "", true
}

// BeginFlashback simulates a partial flashback: it restores only the first changed key after the key that
// [Engine.PrepareFlashback] locked. It returns false if there is no such key or the flashback is not prepared.
func (e *Engine) BeginFlashback(q *ports.FlashbackToVersionRequest, x Extent, inFlashback bool) bool {
	first := e.firstChanged(q.Range, x, q.Version)
	if first == nil || first.value.lock == nil || first.value.lock.StartTS != q.StartTS || !inFlashback ||
		q.CommitTS <= q.StartTS {
		return false
	}
	b := e.begin()
	if !e.restore(b, q, x, first, true) {
		return false
	}
	e.apply(b)
	return true
}

// restore writes the target version's value for each key that changed after that version, except for the entry first.
// If onlyOne is set, it stops after one key. It reports whether it wrote any key.
func (e *Engine) restore(
	b *batch, q *ports.FlashbackToVersionRequest, x Extent, first *entry[columns], onlyOne bool,
) (wrote bool) {
	e.scanChanged(q.Range, x, q.Version, func(at *entry[columns]) bool {
		// flashback_to_version_read_write
		b.assert(at.value.lastChangeTS() <= q.CommitTS, "a key has changed after the flashback's commit_ts")
		if at == first || at.value.lastChangeTS() >= q.CommitTS {
			return true
		}
		w := Write{CommitTS: q.CommitTS, StartTS: q.StartTS, Kind: ports.KindDelete}
		if old := at.value.visible(q.Version); old != nil {
			w.Kind, w.Value = ports.KindPut, old.Value
		}
		b.putWrite(at, w)
		wrote = true
		return !onlyOne
	})
	return wrote
}

// hasCommit reports whether the key has a write record with the given start_ts and commit_ts.
func (c *columns) hasCommit(start, commit ports.Timestamp) bool {
	i := c.newest(commit)
	return i >= 0 && c.writes[i].CommitTS == commit && c.writes[i].StartTS == start
}

// lastChangeTS returns the commit_ts of the key's newest Put or Delete, or 0.
func (c *columns) lastChangeTS() ports.Timestamp {
	for i := len(c.writes) - 1; i >= 0; i-- {
		if c.writes[i].changesData() {
			return c.writes[i].CommitTS
		}
	}
	return 0
}

// scanChanged calls f for each key whose data changed after since, until f returns false (mvcc/reader/reader.rs:
// scan_latest_user_keys).
func (e *Engine) scanChanged(r ports.KeyRange, x Extent, since ports.Timestamp, f func(*entry[columns]) bool) {
	scanForward(&e.keys, r, x.Contains, x.reachesStart, func(at *entry[columns]) bool {
		return at.value.lastChangeTS() <= since || f(at)
	})
}

// firstChanged returns the first key whose data changed after since, or nil (get_first_user_key).
func (e *Engine) firstChanged(r ports.KeyRange, x Extent, since ports.Timestamp) (first *entry[columns]) {
	e.scanChanged(r, x, since, func(at *entry[columns]) bool {
		first = at
		return false
	})
	return first
}

// DeleteRange physically removes all locks and write records of the keys in the range and extent (src/storage/mod.rs:
// delete_range; raftstore: store/fsm/apply.rs: handle_delete_range). In-memory pessimistic locks are kept, and safe-ts
// keeps tracking the removed locks.
func (e *Engine) DeleteRange(r ports.KeyRange, x Extent) {
	e.intactFrom = ports.MaxTimestamp
	at, _ := e.keys.seek(r.Start)
	for {
		entry := e.keys.at(at)
		if entry == nil || !r.Contains(entry.key) {
			return
		}
		switch l := entry.value.lock; {
		case !x.Contains(entry.key):
			at = e.keys.next(at)
		case l != nil && l.inMemory:
			e.reportWrite(entry.key, nil)
			kept := &e.mutable(entry).value
			*kept = columns{lock: kept.lock}
			at = e.keys.next(at)
		default:
			e.keepTracking(entry)
			e.reportWrite(entry.key, nil)
			at = e.keys.remove(at)
		}
	}
}
