package mvcc

import "github.com/tikvx/tikvx/ports"

// maxReportedSource is the largest txn_source whose rows a change feed sends. To TiKV, a larger value marks the
// backfill of a schema change (components/cdc/src/txn_source.rs: is_lossy_ddl_reorg_source_set).
const maxReportedSource = 255

// FeedRow is a row of the change feed, before the store filters it.
type FeedRow struct {
	ports.FeedRow
	// Filtered is true if the store does not send the row, because of its transaction's source. Its lock still holds back
	// the resolved timestamp (delegate.rs: convert_to_grpc_events, sink_downstream_tidb).
	Filtered bool
}

// Observe makes the engine call f with the change feed's rows for each command, just before it applies the command. key
// is one of the command's keys. A nil f ends the calls. GC and range deletions have no rows. f may keep its arguments.
func (e *Engine) Observe(f func(key []byte, rows []FeedRow)) { e.observer = f }

// report passes the rows of a batch to the observer (components/cdc/src/delegate.rs: sink_txn_put).
func (e *Engine) report(b *batch) {
	var rows []FeedRow
	for i := range b.changes {
		switch c := &b.changes[i]; {
		case c.kind == putLock && c.lock.mayWrite() && !c.keepsLongValue():
			rows = append(rows, FeedRow{prewriteRow(c.entry, &c.lock), c.lock.filtered})
		case c.kind == putWrite:
			row := writeRow(c.entry, &c.write)
			rows = append(rows, FeedRow{row, c.write.filtered && row.CommitTS != 0}) // a rollback has no source
		}
	}
	if len(rows) > 0 {
		e.observer(b.changes[0].entry.key, rows)
	}
}

// keepsLongValue reports whether a change rewrites a lock but not its value in the default column family, as a
// heartbeat does. The feed drops such a prewrite (delegate.rs: finish_build).
func (c *change) keepsLongValue() bool {
	old := txnLock(c.entry, c.lock.StartTS)
	return len(c.lock.Value) > shortValueMaxLen && old != nil && old.mayWrite() && old.generation == c.lock.generation
}

// prewriteRow returns the row of a Put or Delete lock.
func prewriteRow(at *entry[columns], l *Lock) ports.FeedRow {
	return ports.FeedRow{
		Kind: ports.RowPrewrite, Key: at.key, Value: l.Value, Deleted: l.Kind == ports.KindDelete, StartTS: l.StartTS,
		Previous: at.value.valueAt(max(l.StartTS, l.ForUpdateTS)),
	}
}

// committedRow returns the complete row of a Put or Delete record.
func committedRow(at *entry[columns], w *Write) ports.FeedRow {
	return ports.FeedRow{
		Kind: ports.RowCommitted, Key: at.key, Value: w.Value, Deleted: w.Kind == ports.KindDelete, StartTS: w.StartTS,
		CommitTS: w.CommitTS, Previous: at.value.valueAt(w.CommitTS - 1),
	}
}

// writeRow returns the row of a write record that is about to be applied (delegate.rs: decode_write). A Put or Delete
// that commits a prewritten lock gives a RowCommit. One without such a lock comes from 1PC or a flashback, and gives a
// complete RowCommitted (txn/commands/flashback_to_version.rs: one_pc). A Lock record gives an empty row.
func writeRow(at *entry[columns], w *Write) ports.FeedRow {
	switch {
	case w.Kind == ports.KindRollback && w.Protected: // the row has the record's short value, which marks the protection
		return ports.FeedRow{Kind: ports.RowRollback, Key: at.key, StartTS: w.CommitTS, Value: []byte("p")}
	case w.Kind == ports.KindRollback || w.hasGCFence:
		return ports.FeedRow{Kind: ports.RowRollback, Key: at.key, StartTS: w.CommitTS}
	case !w.changesData():
		return ports.FeedRow{}
	}
	row := committedRow(at, w)
	if l := txnLock(at, w.StartTS); l != nil && l.mayWrite() {
		row.Kind, row.Previous = ports.RowCommit, nil
		if len(row.Value) > shortValueMaxLen {
			row.Value = nil
		}
	}
	return row
}

// valueAt returns the value that a read at ts sees, or nil.
func (c *columns) valueAt(ts ports.Timestamp) []byte {
	if w := c.visible(ts); w != nil {
		return w.Value
	}
	return nil
}

// ChangesAfter returns the rows of a change feed's initial scan. For each key of the extent it returns the Put or
// Delete lock, and then the versions above the checkpoint, newest first (mvcc/reader/scanner/forward.rs:
// DeltaEntryPolicy).
func (e *Engine) ChangesAfter(x Extent, checkpoint ports.Timestamp) (rows []FeedRow) {
	scanForward(&e.keys, ports.KeyRange{}, x.Contains, x.reachesStart, func(at *entry[columns]) bool {
		c := &at.value
		if c.lock != nil && c.lock.mayWrite() {
			rows = append(rows, FeedRow{prewriteRow(at, c.lock), c.lock.filtered})
		}
		for i := len(c.writes) - 1; i >= 0 && c.writes[i].CommitTS > checkpoint; i-- {
			if w := &c.writes[i]; w.changesData() {
				rows = append(rows, FeedRow{committedRow(at, w), w.filtered})
			}
		}
		return true
	})
	return rows
}
