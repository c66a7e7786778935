package mvcc

import "github.com/tikvx/tikvx/ports"

// CheckSecondaryLocks reports whether the secondaries of an async-commit transaction are all locked, committed or
// rolled back (txn/commands/check_secondary_locks.rs). It stops at the first key that is not prewritten, and rolls that
// key back unless it is committed.
//
// The caller must raise the store's max_ts to StartTS, so that no calculated commit_ts collides with the rollback.
func (e *Engine) CheckSecondaryLocks(req *ports.CheckSecondaryLocksRequest, reply *ports.CheckSecondaryLocksReply) {
	b := e.begin()
	for _, key := range req.Keys {
		if reply.Err = e.checkInRegion(key); reply.Err != nil {
			reply.Locks = nil
			return
		}
		at := e.entry(key)
		if l := exclusiveTxnLock(at, req.StartTS); l != nil && !l.pessimistic() {
			reply.Locks = append(reply.Locks, l.Info(at.key))
			continue
		}
		reply.Locks = nil
		reply.CommitTS = decideSecondary(b, at, req.StartTS)
		break
	}
	e.apply(b)
}

// exclusiveTxnLock returns a transaction's exclusive lock on a key, or nil. Shared locks are ignored, because their
// transactions do not use async commit (check_secondary_locks.rs: process_write).
func exclusiveTxnLock(at *entry[columns], start ports.Timestamp) *Lock {
	if at.value.lock.isShared() {
		return nil
	}
	return txnLock(at, start)
}

// decideSecondary handles a secondary without a prewrite lock. It returns the commit_ts if the key is committed.
// Otherwise it rolls the key back and returns 0 (check_secondary_locks.rs: check_status_from_lock,
// check_determined_txn_status).
func decideSecondary(b *batch, at *entry[columns], start ports.Timestamp) ports.Timestamp {
	if l := exclusiveTxnLock(at, start); l != nil {
		record := at.value.commitRecord(start)
		b.assert(l.WithConflict || record.write == nil && !record.rolledBack, // unwrap_none
			"a secondary has both a pessimistic lock and a record of the lock's transaction")
		b.unlock(at, start, 0) // a pessimistic lock; its transaction has finished or is rolled back below
	} else if record := at.value.commitRecord(start); at.value.lock != nil &&
		record.write == nil && !record.rolledBack {
		markRollback(b, at, start)
	}
	record := at.value.commitRecord(start)
	switch {
	case record.committed():
		return record.write.CommitTS
	case record.write == nil && !record.rolledBack:
		// The rollback is protected, so that a late pessimistic lock and its prewrite cannot succeed.
		writeRollback(b, at, start, true, record.overlapped)
		collapse(b, at, start)
	}
	return 0
}
