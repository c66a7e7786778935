package mvcc

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// ReadTS returns a pessimistic lock request's read timestamp, to which it raises the store's max_ts. It returns 0 if
// the request does not read (txn/actions/acquire_pessimistic_lock.rs: acquire_pessimistic_lock).
func ReadTS(req *ports.PessimisticLockRequest) ports.Timestamp {
	absent := func(m ports.Mutation) bool { return m.Assertion == ports.AssertNotExist }
	if req.LockOnlyIfExists && !req.ReturnValues {
		return 0 // the request fails before it reads
	}
	if req.ReturnValues || req.CheckExistence || slices.ContainsFunc(req.Mutations, absent) {
		return req.ForUpdateTS
	}
	return 0
}

// PessimisticLock locks all keys of one batch or none (txn/commands/acquire_pessimistic_lock.rs). It reports whether
// the request may wait for another transaction's lock. In that case reply holds the response for a request that does
// not wait.
func (e *Engine) PessimisticLock(req *ports.PessimisticLockRequest, reply *ports.PessimisticLockReply) (waits bool) {
	return e.PessimisticLockKept(KeepReplicated, req, reply)
}

// PessimisticLockKept is like [Engine.PessimisticLock], but supports in-memory and pipelined locks. See [Keep].
func (e *Engine) PessimisticLockKept(
	keep Keep, req *ports.PessimisticLockRequest, reply *ports.PessimisticLockReply,
) (waits bool) {
	if req.ForceLock && len(req.Mutations) > 1 {
		reply.Errors = append(reply.Errors, *abort("multiple keys with allowed_lock_with_conflict set"))
		return false
	}
	if err := keyTooLarge(req.Mutations); err != nil {
		reply.Errors = append(reply.Errors, *err)
		return false
	}
	b := e.begin()
	primary := e.arena.clone(req.Primary)
	for i := range req.Mutations {
		k := newKeyLock(req, b, primary, e.entry(req.Mutations[i].Key), &req.Mutations[i])
		k.keep = keep
		err := e.checkInRegion(req.Mutations[i].Key)
		if err == nil {
			err = k.run()
		}
		if err == nil {
			k.appendResult(reply)
			continue
		}
		reply.Values, reply.NotFounds, reply.Results = nil, nil, nil
		reply.Errors = append(reply.Errors, *err)
		switch {
		case k.closesShared:
			// The first exclusive request for a key with a shared lock fails at once and makes the lock shrink-only, so that no
			// other transaction joins it. Later exclusive requests wait.
			e.apply(e.begin().closeShared(k.entry))
		case err.Kind == ports.KeyLocked:
			if req.ForceLock {
				reply.Results = append(reply.Results, ports.LockResult{Kind: ports.LockResultFailed})
			}
			return true
		}
		return false
	}
	if keep != KeepNothing {
		e.apply(b)
	}
	return false
}

// ResumePessimisticLock resumes a force-lock request that was woken up, and reports whether it must wait again
// (txn/commands/acquire_pessimistic_lock_resumed.rs). A shared lock fails the request at once, and does not become
// shrink-only (scheduler.rs: on_wait_for_lock_after_resuming).
func (e *Engine) ResumePessimisticLock(
	keep Keep, req *ports.PessimisticLockRequest, reply *ports.PessimisticLockReply,
) (waits bool) {
	b := e.begin()
	k := newKeyLock(req, b, e.arena.clone(req.Primary), e.entry(req.Mutations[0].Key), &req.Mutations[0])
	k.shared, k.keep = false, keep
	err := k.run()
	if err == nil {
		k.appendResult(reply)
		if keep != KeepNothing {
			e.apply(b)
		}
		return false
	}
	FailLock(req, reply, err)
	return err.Kind == ports.KeyLocked && err.Lock.Kind != ports.KindSharedLock
}

// FailLock fills in the error response of a request that has waited (src/storage/lock_manager/lock_wait_context.rs:
// finish_request).
func FailLock(req *ports.PessimisticLockRequest, reply *ports.PessimisticLockReply, err *ports.KeyError) {
	reply.Errors = append(reply.Errors[:0], *err)
	if req.ForceLock {
		reply.Results = append(reply.Results[:0], ports.LockResult{Kind: ports.LockResultFailed})
	}
}

// keyLock is the state of acquiring a pessimistic lock on one key (txn/actions/acquire_pessimistic_lock.rs:
// acquire_pessimistic_lock).
type keyLock struct {
	req     *ports.PessimisticLockRequest
	batch   *batch
	primary []byte
	entry   *entry[columns]
	// forUpdateTS is the request's for_update_ts. Locking with conflict raises it to the conflicting commit_ts.
	forUpdateTS ports.Timestamp
	// mustNotExist is true if the key must have no value. shared is true if a shared lock is requested.
	mustNotExist, shared bool
	// keep says how the store keeps the lock.
	keep Keep
	// closesShared is true if the key's shared lock must become shrink-only.
	closesShared bool
	// conflict is the newer write record when the key is locked with conflict. conflictTS is its commit_ts.
	conflict   *Write
	conflictTS ports.Timestamp
	// found is the version that the transaction sees, nil for none.
	found *Write
}

func (k *keyLock) run() *ports.KeyError {
	if k.req.LockOnlyIfExists && !k.req.ReturnValues {
		return mvccError("LockIfExistsFailed", k.req.StartTS, k.entry.key, "")
	}
	if l := k.entry.value.lock; l != nil {
		if done, err := k.handleExisting(l); done {
			return err
		}
	}
	if n := len(k.entry.value.writes); n > 0 {
		if err := k.checkWrites(&k.entry.value.writes[n-1]); err != nil {
			return err
		}
	}
	if k.req.LockOnlyIfExists && !k.shared && k.found == nil {
		if k.conflict != nil {
			return k.writeConflict(k.conflict)
		}
		return nil
	}
	k.writeLock(k.conflict != nil)
	return nil
}

func newKeyLock(
	req *ports.PessimisticLockRequest, b *batch, primary []byte, at *entry[columns], m *ports.Mutation,
) keyLock {
	return keyLock{
		req: req, batch: b, primary: primary, entry: at, forUpdateTS: req.ForUpdateTS,
		mustNotExist: m.Assertion == ports.AssertNotExist, shared: m.Kind == ports.KindSharedPessimisticLock,
	}
}

// handleExisting handles a key that is already locked, and reports whether the key is done. A request that joins a
// shared lock continues as for an unlocked key (acquire_pessimistic_lock.rs: acquire_pessimistic_lock).
func (k *keyLock) handleExisting(l *Lock) (done bool, err *ports.KeyError) {
	switch {
	case l.shared == nil && !k.shared:
		return true, k.handleExclusive(l)
	case l.shared != nil && k.shared && l.shared.member(k.req.StartTS) != nil:
		k.handleOwnShared(l.shared.member(k.req.StartTS))
		return true, nil
	case l.shared != nil && k.shared && !l.shared.shrinkOnly:
		return false, nil
	}
	k.closesShared = l.shared != nil && !k.shared && !l.shared.shrinkOnly
	return true, keyIsLocked(k.entry.key, l)
}

// handleOwnShared handles a shared lock that the transaction already holds. It reads no value. A prewritten lock
// becomes pessimistic again if the request has a newer for_update_ts (acquire_pessimistic_lock.rs:
// handle_existing_shared_lock).
func (k *keyLock) handleOwnShared(l *Lock) {
	if k.forUpdateTS > l.ForUpdateTS {
		k.writeLock(l.WithConflict)
	}
}

// handleExclusive handles an existing exclusive lock. The request succeeds only if that lock is the transaction's own
// pessimistic lock (acquire_pessimistic_lock.rs: handle_existing_exclusive_lock).
func (k *keyLock) handleExclusive(l *Lock) *ports.KeyError {
	switch {
	case l.StartTS != k.req.StartTS:
		return keyIsLocked(k.entry.key, l)
	case !l.pessimistic():
		return mvccError("LockTypeNotMatch", l.StartTS, k.entry.key, ", pessimistic: false")
	}
	if k.req.ForceLock && k.forUpdateTS < l.ForUpdateTS {
		// A repeated force-lock request returns the version at the existing lock's for_update_ts.
		k.forUpdateTS, k.conflictTS = l.ForUpdateTS, l.ForUpdateTS
	}
	k.found = k.entry.value.visible(k.forUpdateTS)
	if k.mustNotExist && k.found != nil {
		if k.found.CommitTS > k.req.ForUpdateTS {
			return k.writeConflict(k.found)
		}
		return alreadyExists(k.entry.key)
	}
	if k.forUpdateTS > l.ForUpdateTS {
		k.writeLock(l.WithConflict)
	}
	return nil
}

// checkWrites checks a key's write records for a conflict, the transaction's own rollback, and a value that must not
// exist.
func (k *keyLock) checkWrites(newest *Write) *ports.KeyError {
	c := &k.entry.value
	if newest.CommitTS > k.forUpdateTS {
		if !k.req.ForceLock {
			return k.writeConflict(newest)
		}
		k.conflict, k.conflictTS, k.forUpdateTS = newest, newest.CommitTS, newest.CommitTS
	}
	if i := c.newest(k.req.StartTS); i >= 0 {
		w := &c.writes[i]
		if w.CommitTS == k.req.StartTS && (w.Kind == ports.KindRollback || w.OverlappedRollback) {
			return mvccError("PessimisticLockRolledBack", k.req.StartTS, k.entry.key, "")
		}
	}
	k.found = c.visible(newest.CommitTS)
	if k.mustNotExist && k.found != nil {
		if k.conflict != nil {
			return k.writeConflict(k.conflict)
		}
		return alreadyExists(k.entry.key)
	}
	return nil
}

func (k *keyLock) writeLock(withConflict bool) {
	l := Lock{
		Kind: ports.KindPessimisticLock, Primary: k.primary, StartTS: k.req.StartTS, TTL: k.req.TTL,
		ForUpdateTS: k.forUpdateTS, MinCommitTS: k.req.MinCommitTS, WithConflict: withConflict,
	}
	if own := txnLock(k.entry, l.StartTS); own != nil {
		l.lastChange = own.lastChange
	} else {
		l.lastChange = k.entry.value.nextLastChange()
	}
	if k.shared {
		k.batch.putShared(k.entry, &l)
		return
	}
	if held := txnLock(k.entry, l.StartTS); k.keep == KeepInMemory && (held == nil || held.inMemory) {
		l.inMemory = true
	}
	k.batch.putLock(k.entry, &l)
}

func (k *keyLock) writeConflict(w *Write) *ports.KeyError {
	return writeConflict(k.entry.key, k.primary, k.req.StartTS, w, ports.ConflictPessimisticRetry)
}

// appendResult appends the results that the request asks for (src/storage/types.rs: PessimisticLockKeyResult).
func (k *keyLock) appendResult(reply *ports.PessimisticLockReply) {
	var value []byte
	if k.found != nil {
		value = k.found.Value
	}
	if !k.req.ForceLock {
		if k.req.ReturnValues {
			reply.Values = append(reply.Values, value)
		}
		if k.req.ReturnValues || k.req.CheckExistence {
			reply.NotFounds = append(reply.NotFounds, k.found == nil)
		}
		return
	}
	r := ports.LockResult{Kind: ports.LockResultNormal}
	if k.conflictTS != 0 {
		r.Kind, r.ConflictTS = ports.LockResultWithConflict, k.conflictTS
	}
	if r.Kind == ports.LockResultWithConflict || k.req.ReturnValues {
		r.Value = value
	}
	r.Existence = k.found != nil &&
		(r.Kind == ports.LockResultWithConflict || k.req.ReturnValues || k.req.CheckExistence)
	reply.Results = append(reply.Results, r)
}
