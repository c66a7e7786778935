package run

import (
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// lateLocks detects requests that lock a key after a rollback that has left no record. Such a lock stays until its TTL
// expires. There are two kinds:
//
//   - A pessimistic lock request that the client has abandoned. PessimisticRollback never leaves a record.
//   - A prewrite that was in flight at its BatchRollback, if another transaction has committed the key at exactly this
//     transaction's start_ts. TiKV then writes no rollback record (check_txn_status.rs: make_rollback).
type lateLocks map[lockID]lateLock

// lockID identifies a transaction's lock on a key.
type lockID struct {
	start ports.Timestamp
	key   string
}

// lateLock is the progress of a late request.
type lateLock uint8

const (
	lockAbandoned lateLock = 1 + iota
	lockReleased
	lockTakenLate
	rollbackUnrecorded
	prewrittenLate
)

// onPrewriteSubmitted withdraws the excuse for the keys that are already rolled back, since this prewrite was not in
// flight at their rollback.
func (l lateLocks) onPrewriteSubmitted(q *ports.PrewriteRequest) {
	if len(l) == 0 {
		return
	}
	for i := range q.Mutations {
		if id := (lockID{q.StartTS, string(q.Mutations[i].Key)}); l[id] == rollbackUnrecorded || l[id] == prewrittenLate {
			delete(l, id)
		}
	}
}

// onUnanswered records a request whose client gets no response.
func (l lateLocks) onUnanswered(req ports.Request) {
	if q, ok := req.(*ports.PessimisticLockRequest); ok {
		for i := range q.Mutations {
			l.advance(q.StartTS, q.Mutations[i].Key, lockAbandoned)
		}
	}
}

func (l lateLocks) onExecuted(req ports.Request, engine *mvcc.Engine) {
	if q, ok := req.(*ports.BatchRollbackRequest); ok {
		l.onRollback(q, engine)
	}
	if len(l) == 0 {
		return
	}
	switch q := req.(type) {
	case *ports.PessimisticRollbackRequest:
		for _, k := range q.Keys {
			l.advance(q.StartTS, k, lockReleased)
		}
	case *ports.PessimisticLockRequest:
		for i := range q.Mutations {
			l.advance(q.StartTS, q.Mutations[i].Key, lockTakenLate)
		}
	case *ports.PrewriteRequest:
		for i := range q.Mutations {
			l.advance(q.StartTS, q.Mutations[i].Key, prewrittenLate)
		}
	}
}

// onRollback records the keys that an executed rollback has left without the transaction's lock and without a record.
func (l lateLocks) onRollback(q *ports.BatchRollbackRequest, engine *mvcc.Engine) {
	displacesRecord := func(w mvcc.Write) bool {
		return w.CommitTS == q.StartTS && w.StartTS != q.StartTS && !w.OverlappedRollback
	}
	for _, k := range q.Keys {
		if engine.Lock(k).Of(q.StartTS) == nil && slices.ContainsFunc(engine.Writes(k), displacesRecord) {
			l[lockID{q.StartTS, string(k)}] = rollbackUnrecorded
		}
	}
}

// advance moves a lock to the state to, if it is in the preceding state.
func (l lateLocks) advance(start ports.Timestamp, key []byte, to lateLock) {
	if id := (lockID{start, string(key)}); l[id] == to-1 {
		l[id] = to
	}
}

// isLate reports whether the transaction's lock on key was acquired after the client had released the key.
func (l lateLocks) isLate(start ports.Timestamp, key []byte) bool {
	state := l[lockID{start, string(key)}]
	return state == lockTakenLate || state == prewrittenLate
}
