package mvcc

import "github.com/tikvx/tikvx/ports"

// ResolveLock commits (CommitTS > 0) or rolls back a transaction's locks on the given keys. Without keys, it resolves
// all locks of one or more transactions in the extent (txn/commands/resolve_lock_lite.rs; resolve_lock_readphase.rs and
// resolve_lock.rs). It returns the committed transactions, for the store's transaction status cache.
func (e *Engine) ResolveLock(
	req *ports.ResolveLockRequest, x Extent, reply *ports.ResolveLockReply,
) (known []ports.TxnInfo) {
	b := e.begin()
	if len(req.Keys) > 0 {
		for _, key := range req.Keys {
			if reply.Err = e.checkInRegion(key); reply.Err == nil {
				reply.Err = e.resolveKey(b, e.entry(key), req.StartTS, req.CommitTS)
			}
			if reply.Err != nil {
				return nil
			}
		}
		e.apply(b)
		return appendCommitted(nil, req.StartTS, req.CommitTS)
	}
	resolve := func(at *entry[columns], l *Lock) {
		start := l.StartTS
		commit, listed := requestedStatus(req, start)
		switch {
		case !listed || l.inMemory || reply.Err != nil:
			// The scan does not see in-memory locks (resolve_lock_readphase.rs: scan_locks_from_storage).
		case commit != 0 && commit <= start:
			reply.Err = invalidTxnTSO(start, commit)
		default:
			reply.Err = e.resolveKey(b, at, start, commit)
			known = appendCommitted(known, start, commit)
		}
	}
	e.forEachLock(x, func(at *entry[columns]) {
		if at.value.lock.shared == nil {
			resolve(at, at.value.lock)
			return
		}
		for i := range at.value.lock.shared.members {
			resolve(at, &at.value.lock.shared.members[i])
		}
	})
	if reply.Err != nil {
		return nil
	}
	e.apply(b)
	return known
}

// SecondResolved returns the second key in the extent whose lock a ResolveLock request without keys would remove. It
// returns nil if there is no such key.
func (e *Engine) SecondResolved(req *ports.ResolveLockRequest, x Extent) (second []byte) {
	n := 0
	e.scanLocks(x, func(at *entry[columns]) bool {
		l := at.value.lock
		if _, listed := requestedStatus(req, l.StartTS); !listed || l.shared != nil || l.inMemory {
			return true
		}
		if n++; n == 2 {
			second = at.key
		}
		return n < 2
	})
	return second
}

// appendCommitted appends a transaction to known if it is committed and is not already the last element.
func appendCommitted(known []ports.TxnInfo, start, commit ports.Timestamp) []ports.TxnInfo {
	if n := len(known); commit == 0 || n > 0 && known[n-1].StartTS == start {
		return known
	}
	return append(known, ports.TxnInfo{StartTS: start, CommitTS: commit})
}

// requestedStatus returns the commit_ts that the request gives a transaction, 0 for a rollback, and whether the request
// lists the transaction. The last of several entries wins (txn/commands/mod.rs: From<ResolveLockRequest>).
func requestedStatus(req *ports.ResolveLockRequest, start ports.Timestamp) (commit ports.Timestamp, listed bool) {
	if req.StartTS != 0 {
		return req.CommitTS, start == req.StartTS
	}
	for i := len(req.Txns) - 1; i >= 0; i-- {
		if req.Txns[i].StartTS == start {
			return req.Txns[i].CommitTS, true
		}
	}
	return 0, false
}

func (e *Engine) resolveKey(b *batch, at *entry[columns], start, commit ports.Timestamp) *ports.KeyError {
	if commit != 0 {
		return e.commitKey(b, at, start, commit)
	}
	return cleanup(b, at, start)
}

// forEachLock calls f for every locked key of an extent, in key order. f must not insert or remove keys.
func (e *Engine) forEachLock(x Extent, f func(at *entry[columns])) {
	e.scanLocks(x, func(at *entry[columns]) bool {
		f(at)
		return true
	})
}

// scanLocks is like forEachLock, but stops when f returns false.
func (e *Engine) scanLocks(x Extent, f func(at *entry[columns]) bool) {
	at := e.keys.seekFunc(func(key []byte) bool { return compareEncoded(key, x.Start) >= 0 })
	for ; ; at = e.keys.next(at) {
		entry := e.keys.at(at)
		if entry == nil || !x.Contains(entry.key) {
			return
		}
		if entry.value.lock != nil && !f(entry) {
			return
		}
	}
}
