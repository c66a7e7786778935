package mvcc

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// shortValueMaxLen is the maximum length of a value that is stored inline in its lock and write record
// (components/txn_types/src/types.rs: SHORT_VALUE_MAX_LEN).
const shortValueMaxLen = 255

// MvccGetByKey returns a key's lock, write records and values (txn/commands/mvcc_by_key.rs).
func (e *Engine) MvccGetByKey(req *ports.MvccGetByKeyRequest, reply *ports.MvccGetByKeyReply) {
	if at := e.keys.get(req.Key); at != nil {
		reply.Info = e.info(&at.value)
	}
}

// MvccGetByStartTS returns the MVCC information of the extent's first key that has a write record of the transaction.
// Newer records are omitted, and locks are not searched (txn/commands/mvcc_by_start_ts.rs; reader.rs: seek_ts).
func (e *Engine) MvccGetByStartTS(req *ports.MvccGetByStartTSRequest, x Extent, reply *ports.MvccGetByStartTSReply) {
	scanForward(&e.keys, ports.KeyRange{}, x.Contains, x.reachesStart, func(at *entry[columns]) bool {
		own := slices.IndexFunc(at.value.writes, func(w Write) bool { return w.StartTS == req.StartTS })
		if own < 0 {
			return true
		}
		reply.Key, reply.Info = at.key, e.info(&at.value)
		reply.Info.Writes = reply.Info.Writes[len(at.value.writes)-1-own:]
		return false
	})
}

// info returns a key's MVCC information as TiKV reports it. TiKV reports only some fields of a lock, only the first
// member of a shared lock, and never a write record's last change. TiKV 8.5 also omits overlapped
// rollbacks and GC fences (src/storage/types.rs: into_proto; txn/actions/mvcc.rs).
func (e *Engine) info(c *columns) ports.MvccInfo {
	var info ports.MvccInfo
	if l := c.lock; l != nil {
		if l.shared != nil {
			l = &l.shared.members[0]
		}
		info.Lock = &ports.MvccLock{Kind: l.Kind, StartTS: l.StartTS, Primary: l.Primary}
		info.Lock.ShortValue = placeValue(&info, l.StartTS, l.Value)
		info.Lock.LastChangeTS, info.Lock.VersionsToLastChange = l.lastChange.ts, l.lastChange.versions
	}
	for i := len(c.writes) - 1; i >= 0; i-- {
		w := &c.writes[i]
		record := ports.MvccWrite{
			Kind: w.Kind, StartTS: w.StartTS, CommitTS: w.CommitTS, ShortValue: placeValue(&info, w.StartTS, w.Value),
		}
		if !e.TiKV85 {
			record.HasOverlappedRollback, record.HasGCFence, record.GCFence = w.OverlappedRollback, w.hasGCFence, w.gcFence
		}
		if w.Protected {
			record.ShortValue = []byte("p") // components/txn_types/src/write.rs: PROTECTED_ROLLBACK_SHORT_VALUE
		}
		info.Writes = append(info.Writes, record)
	}
	if c.orphans != nil {
		info.Values = append(info.Values, *c.orphans...)
	}
	slices.SortFunc(info.Values, func(a, b ports.MvccValue) int {
		if a.StartTS > b.StartTS {
			return -1
		}
		return 1
	})
	return info
}

// reflush updates c.orphans when next replaces the lock of the same pipelined transaction. An orphan is a long value in
// the default column family that no lock or write record refers to. It arises because a flush writes a long value
// there, but never removes an earlier one (txn/actions/prewrite.rs: write_lock). A rollback or GC removes only a value
// that the lock or record refers to (txn/actions/check_txn_status.rs: rollback_lock). TiKV keeps orphans for ever; the
// engine drops them with the key's last record.
func (c *columns) reflush(next *Lock) {
	wasLong, isLong := len(c.lock.Value) > shortValueMaxLen, len(next.Value) > shortValueMaxLen
	if wasLong == isLong {
		return
	}
	var orphans []ports.MvccValue
	if c.orphans != nil {
		orphans = slices.Clone(*c.orphans)
	}
	orphans = slices.DeleteFunc(orphans, func(v ports.MvccValue) bool { return v.StartTS == next.StartTS })
	if wasLong {
		orphans = append(orphans, ports.MvccValue{StartTS: c.lock.StartTS, Value: c.lock.Value})
	}
	c.orphans = &orphans
}

// lastChange belongs to a lock or record that changes no data, and points to the key's newest earlier Put or Delete
// (components/txn_types/src/types.rs: LastChange). Only MVCC information shows it. The zero value means unknown.
type lastChange struct {
	// ts is the commit_ts of that version, or 0 if there is none. versions is the distance to it in write records, or 1 if
	// there is none.
	ts       ports.Timestamp
	versions uint64
}

// nextLastChange returns the lastChange of a new lock on the key. If the newest write record has no lastChange, as with
// a rollback, TiKV searches the older records for a value. If that search ends at a Delete, the result says that the
// key has no earlier version (txn/actions/common.rs: next_last_change_info).
func (c *columns) nextLastChange() lastChange {
	none := lastChange{versions: 1}
	for i := len(c.writes) - 1; i >= 0; i-- {
		w, versions := &c.writes[i], uint64(len(c.writes)-i)
		switch {
		case w.Kind == ports.KindPut, w.Kind == ports.KindDelete && versions == 1:
			return lastChange{w.CommitTS, versions}
		case w.Kind == ports.KindDelete, w.lastChange == none:
			return none
		case w.lastChange.ts != 0 && versions == 1:
			return lastChange{w.lastChange.ts, w.lastChange.versions + 1}
		}
	}
	return none
}

// placeValue returns v if it is a short value. Otherwise it appends v to info.Values and returns nil.
func placeValue(info *ports.MvccInfo, start ports.Timestamp, v []byte) []byte {
	if len(v) <= shortValueMaxLen {
		return v
	}
	info.Values = append(info.Values, ports.MvccValue{StartTS: start, Value: v})
	return nil
}
