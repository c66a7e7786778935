package run

import "github.com/tikvx/tikvx/ports"

// lateLocks detects pessimistic lock requests that a store executes after the client has abandoned the requests and
// released the key. PessimisticRollback leaves no record, so no client can prevent such a lock. The lock stays until
// its TTL expires.
type lateLocks map[lockID]lateLock

// lockID identifies a transaction's lock on a key.
type lockID struct {
	start ports.Timestamp
	key   string
}

// lateLock is the state of an abandoned lock request.
type lateLock uint8

const (
	lockAbandoned lateLock = 1 + iota
	lockReleased
	lockTakenLate
)

// onUnanswered records a request whose client gets no response.
func (l lateLocks) onUnanswered(req ports.Request) {
	if q, ok := req.(*ports.PessimisticLockRequest); ok {
		for i := range q.Mutations {
			l.advance(q.StartTS, q.Mutations[i].Key, lockAbandoned)
		}
	}
}

func (l lateLocks) onExecuted(req ports.Request) {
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
	}
}

// advance moves a lock to the state to, if it is in the preceding state.
func (l lateLocks) advance(start ports.Timestamp, key []byte, to lateLock) {
	if id := (lockID{start, string(key)}); l[id] == to-1 {
		l[id] = to
	}
}

// isLate reports whether the transaction's lock on key was acquired by an abandoned request after the client had
// released the key.
func (l lateLocks) isLate(start ports.Timestamp, key []byte) bool {
	return l[lockID{start, string(key)}] == lockTakenLate
}
