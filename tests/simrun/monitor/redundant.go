package monitor

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// push identifies a read timestamp and a transaction whose min_commit_ts was pushed above it.
type push struct{ reader, lock ports.Timestamp }

// lockHit counts how often a pushed lock has blocked a reader on a key since the reader last read that key.
type lockHit struct {
	lock ports.Timestamp
	key  string
	n    int
}

// maxLockHits is how often a lock may block a read of one key after the client has pushed the lock's min_commit_ts. A
// few hits are allowed, because a request may already have been in flight, and a later read of the key may resolve the
// lock again.
const maxLockHits = 3

// recordPush records that CheckTxnStatus has pushed a lock's min_commit_ts for a reader.
func (m *Invariants) recordPush(q *ports.CheckTxnStatusRequest, r *ports.CheckTxnStatusReply) {
	if r.Action == ports.ActionMinCommitTSPushed && q.CallerStartTS != ports.MaxTimestamp {
		m.pushed[push{q.CallerStartTS, q.LockTS}] = true
	}
}

// checkLockHit finds a reader that is repeatedly blocked by a lock that it may bypass.
func (m *Invariants) checkLockHit(reader ports.Timestamp, key []byte, err *ports.KeyError) {
	if err == nil {
		m.clearLockHits(reader, key)
		return
	}
	if err.Kind != ports.KeyLocked || !m.pushed[push{reader, err.Lock.StartTS}] {
		return
	}
	list := m.lockHits[reader]
	at := slices.IndexFunc(list, func(s lockHit) bool {
		return s.lock == err.Lock.StartTS && s.key == string(err.Lock.Key)
	})
	if at < 0 {
		at = len(list)
		list = append(list, lockHit{lock: err.Lock.StartTS, key: string(err.Lock.Key)})
	}
	if list[at].n++; list[at].n > maxLockHits {
		m.Lapse(verdict.RepeatedLockHit, "the read at %d meets the lock of %d on %q again, which may be ignored",
			reader, list[at].lock, list[at].key)
	}
	m.lockHits[reader] = list
}

// checkBatchLockHits calls checkLockHit for each locked key of a batch. All other keys count as read.
func (m *Invariants) checkBatchLockHits(q *ports.BatchGetRequest, r *ports.BatchGetReply) {
	if len(m.lockHits[q.TS]) > 0 {
		for _, k := range q.Keys {
			held := func(p ports.Pair) bool { return p.Err != nil && string(p.Err.Lock.Key) == string(k) }
			if !slices.ContainsFunc(r.Pairs, held) {
				m.clearLockHits(q.TS, k)
			}
		}
	}
	for i := range r.Pairs {
		if r.Pairs[i].Err != nil {
			m.checkLockHit(q.TS, r.Pairs[i].Key, r.Pairs[i].Err)
		}
	}
}

// checkScanLockHits calls checkLockHit for each key of a page. A page without locks resets all counts of the reader.
func (m *Invariants) checkScanLockHits(q *ports.ScanRequest, r *ports.ScanReply) {
	past := true
	for i := range r.Pairs {
		past = past && r.Pairs[i].Err == nil
		m.checkLockHit(q.TS, r.Pairs[i].Key, r.Pairs[i].Err)
	}
	if past {
		delete(m.lockHits, q.TS)
	}
}

// clearLockHits resets a reader's counts for a key.
func (m *Invariants) clearLockHits(reader ports.Timestamp, key []byte) {
	if list := m.lockHits[reader]; len(list) > 0 {
		m.lockHits[reader] = slices.DeleteFunc(list, func(s lockHit) bool { return s.key == string(key) })
	}
}

// Asked finds a PD query that duplicates a query that the same client has in flight. Two kinds are exempt: queries
// for the store list, which application calls send independently, and queries with [ports.Query].Separate, which need a
// newer response.
func (m *Invariants) Asked(client string, q *ports.Query, waiting bool) {
	if waiting && q.Kind != ports.QueryStores && !q.Separate {
		m.Lapse(verdict.RepeatedLookup, "%s asks PD for the %v of %q, and waits for that answer already", client, q.Kind,
			q.Key)
	}
}
