package run

import "github.com/tikvx/tikvx/ports"

// lateLocks finds lock requests that a store executes after their client has given them up and has released the key. A
// release leaves no record, so that no client can prevent such a lock. It stays until its TTL has expired.
type lateLocks map[lockID]lateLock

// lockID names the lock of a transaction on a key.
type lockID struct {
	start ports.Timestamp
	key   string
}

// lateLock says how far a request that was given up has come.
type lateLock uint8

const (
	lockGivenUp lateLock = 1 + iota
	lockReleased
	lockTakenLate
)

// unanswered notes a request whose client gets no response.
func (l lateLocks) unanswered(req ports.Request) {
	if q, ok := req.(*ports.PessimisticLockRequest); ok {
		for i := range q.Mutations {
			l.advance(q.StartTS, q.Mutations[i].Key, lockGivenUp)
		}
	}
}

func (l lateLocks) executed(req ports.Request) {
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

// advance moves a lock to a state if it is in the one before.
func (l lateLocks) advance(start ports.Timestamp, key []byte, to lateLock) {
	if id := (lockID{start, string(key)}); l[id] == to-1 {
		l[id] = to
	}
}

// excuses reports whether the lock of a transaction on a key was taken in this way.
func (l lateLocks) excuses(start ports.Timestamp, key []byte) bool {
	return l[lockID{start, string(key)}] == lockTakenLate
}
