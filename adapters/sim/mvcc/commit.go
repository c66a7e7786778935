package mvcc

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Commit commits all keys or none (txn/commands/commit.rs). A key that is already committed succeeds, regardless of the
// request's commit_ts.
func (e *Engine) Commit(req *ports.CommitRequest, reply *ports.CommitReply) {
	if req.CommitTS <= req.StartTS {
		reply.Err = invalidTxnTSO(req.StartTS, req.CommitTS)
		return
	}
	b, ascending := e.begin(), strictlyAscending(req.Keys)
	for i, key := range req.Keys {
		at := e.entry(key)
		if !ascending && contains(req.Keys[:i], key) && txnLock(at, req.StartTS) != nil {
			// The key is a duplicate. This request has already removed its lock, and the write record is not readable yet
			// (actions/commit.rs: commit).
			reply.Err = e.txnLockNotFound(at.key, req.StartTS, req.CommitTS)
			return
		}
		if reply.Err = e.checkInRegion(key); reply.Err == nil {
			reply.Err = e.commitKey(b, at, req.StartTS, req.CommitTS)
		}
		if reply.Err != nil {
			return
		}
	}
	e.apply(b)
	reply.CommitTS = req.CommitTS
}

// strictlyAscending reports whether keys are sorted and free of duplicates, as in nearly all requests.
func strictlyAscending(keys [][]byte) bool {
	for i := 1; i < len(keys); i++ {
		if bytes.Compare(keys[i-1], keys[i]) >= 0 {
			return false
		}
	}
	return true
}

func contains(keys [][]byte, key []byte) bool {
	return slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, key) })
}

// committedAt returns the write record that commits the lock.
func (l *Lock) committedAt(commit ports.Timestamp) Write {
	return Write{
		CommitTS: commit, StartTS: l.StartTS, Kind: l.Kind, Value: l.Value, lastChange: l.lastChange, filtered: l.filtered,
	}
}

// commitKey commits one key (txn/actions/commit.rs: commit).
func (e *Engine) commitKey(b *batch, at *entry[columns], start, commit ports.Timestamp) *ports.KeyError {
	l := txnLock(at, start)
	if l == nil {
		if record := at.value.commitRecord(start); record.committed() {
			return nil
		}
		return e.txnLockNotFound(at.key, start, commit)
	}
	if commit < l.MinCommitTS {
		return commitTSExpired(at.key, start, commit, l.MinCommitTS)
	}
	if l.pessimistic() {
		// A pessimistic lock that was never prewritten is released without a write record.
		b.unlock(at, start, 0)
		return nil
	}
	w := l.committedAt(commit)
	for _, ts := range l.rollbacks {
		w.OverlappedRollback = w.OverlappedRollback || ts == commit
	}
	b.putWrite(at, w)
	b.unlock(at, start, commit)
	return nil
}
