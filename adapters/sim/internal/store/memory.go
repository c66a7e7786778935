package store

import (
	"bytes"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// memoryLocks holds the async commit and 1PC prewrites that a store has accepted but not applied yet. Their in-memory
// locks block reads, and their latches block other writes to the keys (components/concurrency_manager; txn/latch.rs).
// The pending prewrites are lost when the process stops.
//
//	prewrite ──▶ commit timestamp chosen, locks in memory ──▶ applied, locks in the data, memory free ──▶ answered
type memoryLocks []pendingPrewrite

type pendingPrewrite struct {
	// request identifies the request.
	request any
	locks   []mvcc.MemoryLock
	// maxTS is the store's max_ts when the prewrite was accepted. The commit timestamp was chosen above it.
	maxTS ports.Timestamp
	until ports.Instant
}

// Keep holds the locks of a request in memory until they are applied.
func (s *Store) Keep(request any, locks []mvcc.MemoryLock, until ports.Instant) {
	s.Memory = append(s.Memory, pendingPrewrite{request: request, locks: locks, maxTS: s.MaxTS, until: until})
}

// Release removes a request's in-memory locks when the request is applied or dropped. If it had any, Release sets
// Applying, which the caller clears when it has served the request.
func (s *Store) Release(request any) {
	for i := range s.Memory {
		if held := &s.Memory[i]; held.request == request {
			s.Applying, s.Chosen = true, held.maxTS
			s.Memory = append(s.Memory[:i], s.Memory[i+1:]...)
			return
		}
	}
}

// Has reports whether the locks of a request are in memory.
func (m memoryLocks) Has(request any) bool {
	for i := range m {
		if m[i].request == request {
			return true
		}
	}
	return false
}

// Latched returns the time at which other requests release the latches on the keys that req writes, or 0 if the keys
// are free.
func (m memoryLocks) Latched(request any, req ports.Request) ports.Instant {
	var until ports.Instant
	for i := range m {
		if held := &m[i]; held.request != request && writesAny(req, held.locks) {
			until = max(until, held.until)
		}
	}
	return until
}

// writesAny reports whether req is a transactional command that writes one of the locked keys.
func writesAny(req ports.Request, locks []mvcc.MemoryLock) bool {
	if verb := req.Verb(); verb.Raw() || !verb.Proposes() {
		return false
	}
	keys := ports.KeysOf(req)
	return !keys.All(func(key []byte) bool { return !locksKey(locks, key) })
}

func locksKey(locks []mvcc.MemoryLock, key []byte) bool {
	for i := range locks {
		if bytes.Equal(locks[i].Key, key) {
			return true
		}
	}
	return false
}

// Oldest returns the lowest start_ts of the in-memory locks, or [ports.MaxTimestamp] if there are none.
func (m memoryLocks) Oldest() ports.Timestamp {
	oldest := ports.MaxTimestamp
	for i := range m {
		for j := range m[i].locks {
			oldest = min(oldest, m[i].locks[j].StartTS)
		}
	}
	return oldest
}

// Meets reports whether an in-memory lock blocks a read. If so, it sets a key error in reply that fails the whole read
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
		r.Err = m.checkKeys(view, q.Key)
		return r.Err != nil
	case *ports.BatchGetRequest:
		view.TS = q.TS
		r := reply.(*ports.BatchGetReply)
		r.Err = m.checkKeys(view, q.Keys...)
		r.Pairs = appendErrorPair(r.Pairs, r.Err)
		return r.Err != nil
	case *ports.ScanRequest:
		view.TS = q.TS
		r := reply.(*ports.ScanReply)
		r.Err = m.checkRange(q.Range, view.Meets)
		r.Pairs = appendErrorPair(r.Pairs, r.Err)
		return r.Err != nil
	case *ports.CoprocessorRequest:
		view.TS = q.TS
		return m.meetsPlan(view, q.Ranges, reply.(*ports.CoprocessorReply))
	case *ports.BufferBatchGetRequest:
		view.TS, view.Resolved = q.StartTS, nil
		r := reply.(*ports.BufferBatchGetReply)
		r.Err = m.checkKeys(view, q.Keys...)
		return r.Err != nil
	case *ports.ScanLockRequest:
		r := reply.(*ports.ScanLockReply)
		r.Err = m.checkRange(q.Range, func(l *mvcc.MemoryLock) *ports.KeyError {
			if l.StartTS > q.MaxTS {
				return nil
			}
			return &ports.KeyError{Kind: ports.KeyLocked, Lock: l.Info()}
		})
		return r.Err != nil
	}
	return false
}

// Snapshot returns the MVCC snapshot for a read with the given header and read timestamp.
func Snapshot(hdr *ports.Header, ts ports.Timestamp) *mvcc.Snapshot {
	return &mvcc.Snapshot{TS: ts, Resolved: hdr.ResolvedLocks, Committed: hdr.CommittedLocks, Isolation: hdr.Isolation}
}

// appendErrorPair appends a pair that repeats a reply's error, if there is one, as TiKV does (server/service/kv.rs:
// future_batch_get).
func appendErrorPair(pairs []ports.Pair, err *ports.KeyError) []ports.Pair {
	if err == nil {
		return pairs
	}
	return append(pairs, ports.Pair{Err: err})
}

// checkKeys returns the error for the first key that an in-memory lock blocks, or nil.
func (m memoryLocks) checkKeys(view *mvcc.Snapshot, keys ...[]byte) *ports.KeyError {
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

// checkRange returns the error for the smallest key in r that an in-memory lock blocks, or nil.
func (m memoryLocks) checkRange(r ports.KeyRange, meets func(*mvcc.MemoryLock) *ports.KeyError) *ports.KeyError {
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
