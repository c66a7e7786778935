package app

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// txnLocks is what a pessimistic transaction has beside its write buffer. Savepoints leave it alone. The methods that
// reads and writes use take a nil pointer for an optimistic transaction.
type txnLocks struct {
	// mu guards the fields up to hold: reads run concurrently, and a transaction may be ended while a call locks keys.
	mu      sync.Mutex
	session pessimistic.Session
	// heartbeat is the one that runs, nil for none. ended: no other one may start.
	heartbeat *heartbeat
	ended     bool
	// hold is the GC barrier that the heartbeat sets when the transaction lasts; nil while there is no primary.
	hold *Hold

	// cleanups are the machines that release keys in the background, by ID; lastCleanup is the last ID.
	cleanups    map[int]*cleanup
	lastCleanup int
	// firstLock says when and where the first key was locked, nil if that is not to be reported.
	firstLock *sighting

	// The heartbeat sets the following. lost is why the transaction cannot be committed any more: it is too old, or a
	// key was written whose lock was lost.
	lost atomic.Pointer[sm.Failure]
	// unverified: the lock on the primary was lost since the other locks were last checked.
	unverified atomic.Bool
	// late: a request that locks the primary again may still arrive at a store.
	late atomic.Bool
}

func newTxnLocks(t *Txn) *txnLocks {
	l, s := new(txnLocks), &t.commits
	l.session.Init(pessimistic.Config{
		StartTS: t.start, ChosenStart: t.chosen,
		LockWrites: s.lockWrites, DeferUniqueness: s.deferUniqueness, FailOnLock: s.failOnLock,
	})
	return l
}

// query calls a function with the session, under the mutex. It returns the zero value if l is nil.
func query[T any](l *txnLocks, f func(*pessimistic.Session) T) (result T) {
	if l == nil {
		return result
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return f(&l.session)
}

func (l *txnLocks) primary() []byte { return query(l, (*pessimistic.Session).Primary) }

// get notes that the program reads a key which it has not written, and returns the locked version if that is known.
func (l *txnLocks) get(key []byte) ([]byte, buffer.State) {
	if l == nil {
		return nil, buffer.Absent
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.session.Get(key)
}

// scanTS notes that the program reads a range, and returns the read timestamp.
func (l *txnLocks) scanTS() ports.Timestamp {
	return query(l, func(s *pessimistic.Session) ports.Timestamp {
		s.NoteScan()
		return s.ReadTS()
	})
}

// current returns a pair of a page with the version that was locked since; false if the key is absent in that one.
func (l *txnLocks) current(kv ports.KV) (ports.KV, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	value, state := l.session.Version(kv.Key)
	if state == buffer.Present {
		kv.Value = bytes.Clone(value)
	}
	return kv, state != buffer.Deleted
}

// checkNotShared rejects a write of a key whose lock is shared.
func (t *Txn) checkNotShared(op string, key []byte) error {
	if query(t.locks, func(s *pessimistic.Session) bool { return s.Shares(key) }) {
		return misuse(op, "key", "both locked with Shared and written")
	}
	return nil
}

// checkInsert rejects the insertion of a key that the transaction has not written, if it has asserted that the key
// exists, or has locked it and knows its value.
func (t *Txn) checkInsert(op string, key []byte) error {
	if t.checks == nil && t.locks == nil {
		return nil
	}
	switch _, state := t.buffer.Get(key); {
	case state != buffer.Absent:
	case t.checks.asserted(key) == buffer.Present:
		return misuse(op, "key", "both AssertExists and Insert")
	case query(t.locks, func(s *pessimistic.Session) bool { return s.Exists(key) }):
		return lockedValue(op, key)
	}
	return nil
}

// versionsAt reads sorted keys at a timestamp, with their commit timestamps or without.
func (t *Txn) versionsAt(
	ctx context.Context, op string, keys [][]byte, ts ports.Timestamp, commitTS bool,
) ([]pessimistic.Version, error) {
	s := Snapshot{client: t.snapshot.client, ts: ts, options: t.snapshot.options}
	read, err := s.getVersions(ctx, op, slices.Clone(keys), commitTS)
	versions := make([]pessimistic.Version, len(read))
	for i, v := range read {
		versions[i] = pessimistic.Version{Key: v.Key, Value: v.Value, CommitTS: v.TS}
	}
	return versions, err
}
