package store

import (
	"bytes"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// memoryLocks are the prewrites with async commit or 1PC that a store has accepted and not applied yet. Their locks are
// in its memory: reads meet them, and no other command can write their keys (components/concurrency_manager;
// txn/latch.rs). They are lost with the process.
//
//	prewrite ──▶ commit timestamp chosen, locks in memory ──▶ applied, locks in the data, memory free ──▶ answered
type memoryLocks []heldPrewrite

type heldPrewrite struct {
	// of identifies the request.
	of    any
	locks []mvcc.MemoryLock
	// maxTS is the timestamp above which the commit timestamp was chosen.
	maxTS ports.Timestamp
	until ports.Instant
}

// Keep holds the locks of a request in memory until they are applied.
func (s *Store) Keep(request any, locks []mvcc.MemoryLock, until ports.Instant) {
	s.Memory = append(s.Memory, heldPrewrite{of: request, locks: locks, maxTS: s.MaxTS, until: until})
}

// Release takes the locks of a request from memory, since it is applied now, or never.
func (s *Store) Release(request any) {
	s.Applying, s.Chosen = false, 0
	for i := range s.Memory {
		if held := &s.Memory[i]; held.of == request {
			s.Applying, s.Chosen = true, held.maxTS
			s.Memory = append(s.Memory[:i], s.Memory[i+1:]...)
			return
		}
	}
}

// Has reports whether the locks of a request are in memory.
func (m memoryLocks) Has(request any) bool {
	for i := range m {
		if m[i].of == request {
			return true
		}
	}
	return false
}

// Latched returns when the keys that a request writes will be free, 0 when they are.
func (m memoryLocks) Latched(of any, req ports.Request) ports.Instant {
	var until ports.Instant
	for i := range m {
		if held := &m[i]; held.of != of && writesAny(req, held.locks) {
			until = max(until, held.until)
		}
	}
	return until
}

// writesAny reports whether a transactional command writes one of the keys.
func writesAny(req ports.Request, locks []mvcc.MemoryLock) bool {
	if verb := req.Verb(); verb.Raw() || !verb.Proposes() {
		return false
	}
	keys := ports.KeysOf(req)
	return !keys.All(func(key []byte) bool { return !holds(locks, key) })
}

func holds(locks []mvcc.MemoryLock, key []byte) bool {
	for i := range locks {
		if bytes.Equal(locks[i].Key, key) {
			return true
		}
	}
	return false
}

// Oldest returns the start of the oldest transaction that has locks in memory.
func (m memoryLocks) Oldest() ports.Timestamp {
	oldest := ports.MaxTimestamp
	for i := range m {
		for j := range m[i].locks {
			oldest = min(oldest, m[i].locks[j].StartTS)
		}
	}
	return oldest
}

// Meets answers a read that meets a lock in memory, and reports whether it does: the whole read fails
// (src/storage/mod.rs: prepare_snap_ctx, scan, scan_lock).
func (m memoryLocks) Meets(hdr *ports.Header, req ports.Request, reply ports.Reply) bool {
	if len(m) == 0 {
		return false
	}
	view := Snapshot(hdr, 0)
	switch q := req.(type) {
	case *ports.GetRequest:
		view.TS = q.TS
		r := reply.(*ports.GetReply)
		r.Err = m.meetsKey(view, q.Key)
		return r.Err != nil
	case *ports.BatchGetRequest:
		view.TS = q.TS
		r := reply.(*ports.BatchGetReply)
		r.Err = m.meetsKey(view, q.Keys...)
		r.Pairs = failed(r.Pairs, r.Err)
		return r.Err != nil
	case *ports.ScanRequest:
		view.TS = q.TS
		r := reply.(*ports.ScanReply)
		r.Err = m.meetsRange(q.Range, view.Meets)
		r.Pairs = failed(r.Pairs, r.Err)
		return r.Err != nil
	case *ports.BufferBatchGetRequest:
		view.TS, view.Resolved = q.StartTS, nil
		r := reply.(*ports.BufferBatchGetReply)
		r.Err = m.meetsKey(view, q.Keys...)
		return r.Err != nil
	case *ports.ScanLockRequest:
		r := reply.(*ports.ScanLockReply)
		r.Err = m.meetsRange(q.Range, func(l *mvcc.MemoryLock) *ports.KeyError {
			if l.StartTS > q.MaxTS {
				return nil
			}
			return &ports.KeyError{Kind: ports.KeyLocked, Lock: l.Info()}
		})
		return r.Err != nil
	}
	return false
}

// Snapshot is what a read sees.
func Snapshot(hdr *ports.Header, ts ports.Timestamp) *mvcc.Snapshot {
	return &mvcc.Snapshot{TS: ts, Resolved: hdr.ResolvedLocks, Committed: hdr.CommittedLocks, Isolation: hdr.Isolation}
}

// failed are the pairs of a reply that has an error: one that says it again (server/service/kv.rs: future_batch_get).
func failed(pairs []ports.Pair, err *ports.KeyError) []ports.Pair {
	if err == nil {
		return pairs
	}
	return append(pairs, ports.Pair{Err: err})
}

// meetsKey returns the error of the first key that a read cannot read.
func (m memoryLocks) meetsKey(view *mvcc.Snapshot, keys ...[]byte) *ports.KeyError {
	for _, key := range keys {
		for i := range m {
			for j := range m[i].locks {
				l := &m[i].locks[j]
				if !bytes.Equal(l.Key, key) {
					continue
				}
				if err := view.Meets(l); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// meetsRange returns the error of the least key of a range that has one.
func (m memoryLocks) meetsRange(r ports.KeyRange, meets func(*mvcc.MemoryLock) *ports.KeyError) *ports.KeyError {
	var first *mvcc.MemoryLock
	var err *ports.KeyError
	for i := range m {
		for j := range m[i].locks {
			l := &m[i].locks[j]
			if !r.Contains(l.Key) || first != nil && bytes.Compare(l.Key, first.Key) > 0 {
				continue
			}
			if e := meets(l); e != nil {
				first, err = l, e
			}
		}
	}
	return err
}
