package monitor

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// onFlushSent checks a flush that a client sends. Generations must not decrease, and no flush may follow the commit.
func (m *Invariants) onFlushSent(q *ports.FlushRequest) {
	t := m.txn(q.StartTS)
	t.sent++
	switch {
	case q.Generation < t.generation:
		m.Fail(verdict.FlushOrder, "%d flushes generation %d after generation %d", t.start, q.Generation, t.generation)
	case t.commit != 0:
		m.Fail(verdict.FlushOrder, "%d is committed at %d, and flushes keys", t.start, t.commit)
	case t.primaryGone:
		m.Fail(verdict.Atomicity, "%d flushes keys although its client was told that its primary is not locked", t.start)
	}
	t.generation = q.Generation
}

// checkBroadcast checks the min_commit_ts that is broadcast for a running transaction. Stores let readers below that
// timestamp bypass the transaction's locks, so the primary lock must forbid a commit below that min_commit_ts.
func (m *Invariants) checkBroadcast(q *ports.BroadcastTxnStatusRequest) {
	for _, s := range q.Statuses {
		t := m.txn(s.StartTS)
		if s.CommitTS != 0 || s.RolledBack || t.primary.empty() {
			continue
		}
		if l := m.data.Lock(m.primary(t)); l != nil && l.StartTS == s.StartTS && l.MinCommitTS < s.MinCommitTS {
			m.Fail(verdict.StableReads, "stores are told that %d is not committed below %d, its primary allows %d", s.StartTS,
				s.MinCommitTS, l.MinCommitTS)
		}
	}
}

// onFlush checks the keys of an executed flush, which locks keys like a prewrite. A flush with only CheckNotExists
// mutations has no primary.
func (m *Invariants) onFlush(q *ports.FlushRequest, reply ports.Reply) {
	m.checkAllocated("flush", q.StartTS)
	t := m.txn(q.StartTS)
	checks := func(mu ports.Mutation) bool { return mu.Kind == ports.KindCheckNotExists }
	if !slices.ContainsFunc(q.Mutations, func(mu ports.Mutation) bool { return !checks(mu) }) {
		return
	}
	m.checkPrimary(t, q.Primary, "flush")
	r, ok := reply.(*ports.FlushReply)
	accepted := ok && r.Fault == nil && len(r.Errors) == 0 && t.commit == 0
	for i := range q.Mutations {
		mutation := &q.Mutations[i]
		if checks(*mutation) {
			continue
		}
		if accepted && q.Generation == 1 && mutation.Kind == ports.KindInsert {
			m.key(t, mutation.Key).inserted = true
		}
		if bytes.Equal(mutation.Key, m.primary(t)) {
			m.onRelock(t, mutation.Key, q.TTL)
		}
		m.checkKey(t, mutation.Key, true)
	}
}
