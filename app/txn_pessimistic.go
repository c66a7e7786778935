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

// txnLocks is the lock state of a pessimistic transaction. Savepoints do not affect it. An optimistic transaction has a
// nil *txnLocks; the methods that its reads and writes call accept a nil receiver.
type txnLocks struct {
	// mu guards the fields up to lastCleanupID: reads run concurrently, and a transaction may be rolled back while a call
	// is locking keys.
	mu      sync.Mutex
	session pessimistic.Session
	// heartbeat is the running heartbeat, or nil. Once finished is set, no new heartbeat may run.
	heartbeat *heartbeat
	finished  bool
	// gcHold is the GC barrier that the heartbeat acquires after gcHoldAge. It is nil while there is no primary.
	gcHold *Hold

	// cleanups has the machines that are releasing keys in the background, by ID. lastCleanupID is the last ID assigned.
	cleanups      map[int]*cleanup
	lastCleanupID int
	// firstLock records when and where the first key was locked, for reportUnfinished. It is nil if the transaction is
	// exempt from that warning.
	firstLock *lockSite

	// lost is the reason why the transaction can no longer commit: it is too old, or another transaction has written a key
	// whose lock was lost. The heartbeat sets this field and the next two.
	lost atomic.Pointer[sm.Failure]
	// unverified is set if the primary's lock was lost since checkLostLocks last checked the other locks.
	unverified atomic.Bool
	// relockInFlight is set if a request that locks the primary again may still arrive at a store.
	relockInFlight atomic.Bool
}

func newTxnLocks(t *Txn) *txnLocks {
	l, s := new(txnLocks), &t.commitOpts
	l.session.Init(pessimistic.Config{
		StartTS: t.startTS, ChosenStart: t.explicitStart,
		LockWrites: s.lockWrites, DeferUniqueness: s.deferUniqueness, FailOnLock: s.failOnLock,
	})
	return l
}

// withSession calls f with the session while it holds the mutex. It returns the zero value if l is nil.
func withSession[T any](l *txnLocks, f func(*pessimistic.Session) T) (result T) {
	if l == nil {
		return result
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return f(&l.session)
}

func (l *txnLocks) primary() []byte { return withSession(l, (*pessimistic.Session).Primary) }

// get records that the application reads a key that it has not written. It returns the key's locked version if that is
// known.
func (l *txnLocks) get(key []byte) ([]byte, buffer.State) {
	if l == nil {
		return nil, buffer.Absent
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.session.Get(key)
}

// recordScan records that the application reads a range, and returns the read timestamp.
func (l *txnLocks) recordScan() ports.Timestamp {
	return withSession(l, func(s *pessimistic.Session) ports.Timestamp {
		s.NoteScan()
		return s.ReadTS()
	})
}

// applyLocked replaces the value of a scanned pair with the key's locked version, if there is one. It returns false if
// the key does not exist in the locked version.
func (l *txnLocks) applyLocked(kv ports.KV) (ports.KV, bool) {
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
	if withSession(t.locks, func(s *pessimistic.Session) bool { return s.Shares(key) }) {
		return misuse(op, "key", "both locked with Shared and written")
	}
	return nil
}

// checkInsert rejects the insertion of a key that the transaction has not written, if it has asserted that the key
// exists, or has locked the key and found a value.
func (t *Txn) checkInsert(op string, key []byte) error {
	if t.checks == nil && t.locks == nil {
		return nil
	}
	switch _, state := t.buffer.Get(key); {
	case state != buffer.Absent:
	case t.checks.asserted(key) == buffer.Present:
		return misuse(op, "key", "both AssertExists and Insert")
	case withSession(t.locks, func(s *pessimistic.Session) bool { return s.Exists(key) }):
		return lockedKeyExists(op, key)
	}
	return nil
}

// versionsAt reads sorted keys at ts. With withTS it also returns their commit_ts.
func (t *Txn) versionsAt(
	ctx context.Context, op string, keys [][]byte, ts ports.Timestamp, withTS bool,
) ([]pessimistic.Version, error) {
	s := Snapshot{client: t.snapshot.client, ts: ts, options: t.snapshot.options}
	read, err := s.getVersions(ctx, op, slices.Clone(keys), withTS)
	versions := make([]pessimistic.Version, len(read))
	for i, v := range read {
		versions[i] = pessimistic.Version{Key: v.Key, Value: v.Value, CommitTS: v.TS}
	}
	return versions, err
}
