package mvcc

import "github.com/tikvx/tikvx/ports"

// MemoryLock is the lock of a prewrite that has calculated its min_commit_ts but is not applied yet. The lock is in the
// leader's in-memory lock table, which reads check before they read the data (components/concurrency_manager).
type MemoryLock struct {
	Key []byte
	// StartTS identifies the lock's transaction.
	StartTS ports.Timestamp
	lock    Lock
	// onePC is true for a one-phase commit, which never persists the lock.
	onePC bool
}

// Prepare returns the memory locks of an async-commit or 1PC prewrite. They are held until [Engine.PrewriteOn] applies
// the prewrite with the same state. A prewrite that is rejected or falls back to 2PC has none. Prepare does not modify
// the data.
func (e *Engine) Prepare(state StoreState, req *ports.PrewriteRequest) []MemoryLock {
	p := e.prepare(state, req, &ports.PrewriteReply{})
	if p == nil || p.committed {
		return nil
	}
	var list []MemoryLock
	for i := range p.batch.changes {
		if c := &p.batch.changes[i]; c.kind == putLock && (c.lock.AsyncCommit || p.onePC) {
			list = append(list, MemoryLock{Key: c.entry.key, StartTS: c.lock.StartTS, lock: c.lock, onePC: p.onePC})
		}
	}
	return list
}

// Info returns the lock as TiKV reports it.
func (m *MemoryLock) Info() ports.Lock { return m.lock.Info(m.Key) }

// Meets returns an error if the memory lock blocks the read, and nil otherwise. The reader's list of committed
// transactions does not apply to memory locks (src/storage/mod.rs: prepare_snap_ctx; components/txn_types/src/lock.rs:
// check_ts_conflict).
func (s *Snapshot) Meets(m *MemoryLock) *ports.KeyError {
	switch s.Isolation {
	case ports.IsolationRC:
		return nil
	case ports.IsolationRCCheckTS:
		return s.checkLockRCCheckTS(m.Key, &m.lock)
	case ports.IsolationSI:
	}
	l, plain := m.lock, *s
	// A read at the maximum timestamp may bypass an uncommitted primary lock, but not a 1PC lock, which may commit at any
	// time.
	l.AsyncCommit, plain.Committed = l.AsyncCommit || m.onePC, nil
	if plain.lockEffectSI(m.Key, &l) == ignoreLock {
		return nil
	}
	return keyIsLocked(m.Key, &m.lock)
}
