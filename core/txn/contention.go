package txn

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Contention is why a commit with [Locks].Blind has ended without a decision and without a rollback: keys that the
// transaction has written without a lock have a newer version, or the lock of a live transaction. The caller locks
// them and commits again with the same start_ts. If it cannot, it ends the transaction with [Params].Abort.
type Contention struct {
	// Keys are sorted. None of them is locked or prewritten by the transaction.
	Keys [][]byte
	// Primary is the key to which the prewrites refer; nil if nothing is prewritten.
	Primary []byte
}

// span is the mutations of one batch, by their indexes.
type span struct{ from, to int }

// Contention returns the keys to lock before another commit; none if the outcome is final. The keys are borrowed from
// the write buffer.
func (c *Commit) Contention() Contention {
	p := &c.prewrite
	if !c.contended {
		return Contention{}
	}
	var found Contention
	for _, s := range slices.SortedFunc(slices.Values(p.setAside), func(a, b span) int { return a.from - b.from }) {
		for i := s.from; i < s.to; i++ {
			if p.blind(i) {
				found.Keys = append(found.Keys, p.mutations[i].Key)
			}
		}
	}
	if p.held {
		found.Primary = c.terms.primary
	}
	return found
}

// afterContention ends a commit whose prewrite has set batches aside. If the caller has left, no second commit follows.
func (c *Commit) afterContention(env *sm.Env, now ports.Instant, out *sm.Effects) {
	conflict := sm.Failure{Code: sm.FailConflict}
	if c.answered {
		c.abort(env, now, conflict, out)
		return
	}
	c.contended = true
	c.answer(Outcome{Kind: Aborted, Failure: conflict}, out)
	c.finish()
}

// blind reports whether a mutation may follow any version of its key: it is a put or a deletion without a pessimistic
// lock and without an assertion, of a transaction that has read nothing.
func (p *prewrite) blind(i int) bool {
	m := &p.mutations[i]
	return p.terms.blind && (m.Kind == ports.KindPut || m.Kind == ports.KindDelete) &&
		m.Assertion == ports.AssertNothing && (p.actions == nil || p.actions[i] != ports.DoPessimisticCheck)
}

// putAside frees a worker whose batch another transaction has kept from being prewritten, and reports whether it could:
// the batch must have a blind mutation, and no earlier attempt of it may be applied. Its keys then have no lock of this
// commit, so that the prewrites of other batches cannot commit the transaction.
func (p *prewrite) putAside(i int) bool {
	w := p.fan.Worker(i)
	s := span{w.Batch.From, w.Batch.To()}
	first := s.from
	for first < s.to && !p.blind(first) {
		first++
	}
	if first == s.to || w.Doubtful() {
		return false
	}
	if p.primaryFirst && !p.primaryLocked {
		s, p.state = span{0, len(p.mutations)}, prewriteFinished // no other batch was sent
	}
	p.setAside = append(p.setAside, s)
	p.inTwoPhases()
	p.fan.Release(i)
	return true
}
