package check

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// flushing looks at a flush that a client sends: generations only grow, and a commit ends them (20).
func (m *Invariants) flushing(q *ports.FlushRequest) {
	t := m.txn(q.StartTS)
	t.sent++
	switch {
	case q.Generation < t.generation:
		m.report("%d flushes generation %d after generation %d", t.start, q.Generation, t.generation)
	case t.commit != 0:
		m.report("%d is committed at %d, and flushes keys", t.start, t.commit)
	case t.gone:
		m.report("%d flushes keys although its client was told that its primary is not locked", t.start)
	}
	t.generation = q.Generation
}

// promised looks at what stores are told of a transaction that goes on: below the timestamp they let readers pass its
// locks, so that the lock of the primary must not allow a commit there.
func (m *Invariants) promised(q *ports.BroadcastTxnStatusRequest) {
	for _, s := range q.Statuses {
		t := m.txn(s.StartTS)
		if s.CommitTS != 0 || s.RolledBack || t.primary.empty() {
			continue
		}
		if l := m.data.Lock(m.primary(t)); l != nil && l.StartTS == s.StartTS && l.MinCommitTS < s.MinCommitTS {
			m.report("stores are told that %d is not committed below %d, its primary allows %d", s.StartTS, s.MinCommitTS,
				l.MinCommitTS)
		}
	}
}

// onFlush looks at the keys after a flush, which locks them as a prewrite does. One that only checks keys has no
// primary.
func (m *Invariants) onFlush(q *ports.FlushRequest, reply ports.Reply) {
	m.known("flush", q.StartTS)
	t := m.txn(q.StartTS)
	checks := func(mu ports.Mutation) bool { return mu.Kind == ports.KindCheckNotExists }
	if !slices.ContainsFunc(q.Mutations, func(mu ports.Mutation) bool { return !checks(mu) }) {
		return
	}
	m.primaryOf(t, q.Primary, "flush")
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
			t.end = 0 // a flush gives the lock another life, which may be shorter than that of the one before
		}
		m.lookAt(t, mutation.Key, true)
	}
}
