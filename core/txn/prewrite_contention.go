package txn

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Contention describes a commit with [Locks].Blind that has ended undecided and without a rollback. Keys that the
// transaction wrote without a lock have a newer version, or a live transaction's lock. The caller locks these keys and
// commits again with the same start_ts. If it cannot, it ends the transaction with [Params].Abort.
type Contention struct {
	// Keys are sorted. None of them is locked or prewritten by the transaction.
	Keys [][]byte
	// CheckFirst is set if Keys[0] is the primary, and is inserted or asserted. The caller must then treat a newer
	// version of that key as a conflict. The key is locked only so that it stays the primary of the second commit: a
	// late copy of the rejected prewrite would still name it as the primary.
	CheckFirst bool
	// Primary is the key to which the prewrites refer; nil if nothing is prewritten.
	Primary []byte
}

// mutationRange is the half-open range of indexes of one batch's mutations.
type mutationRange struct{ from, to int }

// Contention returns the keys to lock before another commit; none if the outcome is final. The keys are borrowed from
// the write buffer.
func (c *Commit) Contention() Contention {
	p := &c.prewrite
	if !c.contended {
		return Contention{}
	}
	var found Contention
	byStart := func(a, b mutationRange) int { return a.from - b.from }
	for _, s := range slices.SortedFunc(slices.Values(p.deferred), byStart) {
		for i := s.from; i < s.to; i++ {
			switch {
			case p.isBlind(i):
				found.Keys = append(found.Keys, p.mutations[i].Key)
			case i == c.writes.primary && !c.writes.primaryLocked && !p.mayHoldLocks:
				found.Keys, found.CheckFirst = append(found.Keys, p.mutations[i].Key), true
			}
		}
	}
	if p.mayHoldLocks {
		found.Primary = c.common.primary
	}
	return found
}

// afterContention ends a commit whose prewrite has left some batches to a second commit; see [Contention]. If the
// caller has cancelled (c.answered), no second commit follows, so the transaction is aborted.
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

// isBlind reports whether mutation i may overwrite any version of its key. That holds for a put or deletion without a
// pessimistic lock or an assertion, in a transaction that has read nothing.
func (p *prewrite) isBlind(i int) bool {
	m := &p.mutations[i]
	return p.common.blind && (m.Kind == ports.KindPut || m.Kind == ports.KindDelete) &&
		m.Assertion == ports.AssertNothing && (p.actions == nil || p.actions[i] != ports.DoPessimisticCheck)
}

// deferBatch leaves worker i's batch, which another transaction blocks, to a second commit. It returns false unless the
// batch has a blind mutation and no earlier attempt of it may be applied. The batch's keys thus have no prewrite, so
// the other batches cannot commit the transaction.
func (p *prewrite) deferBatch(i int) bool {
	w := p.fan.Worker(i)
	s := mutationRange{w.Batch.From, w.Batch.To()}
	first := s.from
	for first < s.to && !p.isBlind(first) {
		first++
	}
	if first == s.to || w.Doubtful() {
		return false
	}
	if p.primaryFirst && !p.primaryLocked {
		s, p.state = mutationRange{0, len(p.mutations)}, prewriteFinished // no other batch was sent
	}
	p.deferred = append(p.deferred, s)
	p.useTwoPhase()
	p.fan.Release(i)
	return true
}
