package explore

import (
	"fmt"
	"math"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// The invariants. Those about the stored data are checked once for each engine, those about one request once for each
// execution, the rest in each state. All of them are stable: later steps do not remove a violation, so that no
// reduction hides one. The functions return a description of the violation, "" if there is none.

// inspect checks that no transaction is committed twice.
func (e *engine) inspect() string {
	for i := range e.versions {
		for j := range e.versions {
			v, w := &e.versions[i], &e.versions[j]
			switch {
			case i == j || v.start != w.start:
			case v.commit != w.commit:
				return fmt.Sprintf("%s is committed at %s and at %s", when(v.start), when(v.commit), when(w.commit))
			case v.key == w.key:
				return fmt.Sprintf("%s is committed twice on %s", when(v.start), v.key)
			}
		}
	}
	return ""
}

// overlap checks that of two optimistic transactions that have written a key one began after the commit of the other.
func (e *engine) overlap() string {
	for i := range e.versions {
		for j := range e.versions {
			if v, w := &e.versions[i], &e.versions[j]; v.key == w.key && v.commit < w.commit && w.start < v.commit {
				return fmt.Sprintf("%s and %s overlap, and both wrote %s", when(v.start), when(w.start), v.key)
			}
		}
	}
	return ""
}

// compare says what no request may do to the data: take a version away, commit below what a lock demands, leave a
// lock of a transaction beside its version. Only a late request that forces a lock does so, and that lock expires.
func compare(before, after *engine) string {
	if before == after {
		return ""
	}
	for i := range before.versions {
		if v := &before.versions[i]; after.committed(v.key, v.start) != v.commit {
			return fmt.Sprintf("the commit of %s on %s is gone", when(v.start), v.key)
		}
	}
	for i := range before.locks {
		l := &before.locks[i]
		if ts := after.committed(l.key, l.start); ts != 0 && ts < l.least {
			return fmt.Sprintf("%s is committed below its least timestamp", when(l.start))
		}
	}
	for i := range after.locks {
		if l := &after.locks[i]; !l.forced && after.committed(l.key, l.start) != 0 {
			return fmt.Sprintf("%s is committed on %s, and locks it again", when(l.start), l.key)
		}
	}
	return ""
}

// verdict returns the transaction whose outcome a reply contains, and that outcome; zeros if it contains none.
func verdict(req ports.Request, body ports.Reply) (ports.Timestamp, said) {
	switch q := req.(type) {
	case *ports.CommitRequest:
		if r, ok := body.(*ports.CommitReply); ok && r.Err == nil {
			return q.StartTS, saidCommitted
		}
	case *ports.BatchRollbackRequest:
		if r, ok := body.(*ports.BatchRollbackReply); ok && r.Err == nil {
			return q.StartTS, saidRolledBack
		}
	case *ports.PrewriteRequest:
		if r, ok := body.(*ports.PrewriteReply); ok && r.OnePCCommitTS != 0 {
			return q.StartTS, saidCommitted
		}
	case *ports.CheckSecondaryLocksRequest:
		switch r, ok := body.(*ports.CheckSecondaryLocksReply); {
		case !ok || r.Err != nil || len(r.Locks) == len(q.Keys):
		case r.CommitTS != 0:
			return q.StartTS, saidCommitted
		default:
			return q.StartTS, saidRolledBack
		}
	case *ports.CheckTxnStatusRequest:
		switch r, ok := body.(*ports.CheckTxnStatusReply); {
		case !ok || r.Err != nil:
		case r.CommitTS != 0:
			return q.LockTS, saidCommitted
		case r.Lock == nil && final(r.Action):
			return q.LockTS, saidRolledBack
		}
	}
	return 0, 0
}

// final reports whether a transaction without a lock is rolled back for good: one whose pessimistic lock has expired
// may go on.
func final(a ports.TxnAction) bool {
	return a != ports.ActionLockNotExistDoNothing && a != ports.ActionTTLExpirePessimisticRollback
}

// inspect checks a state.
func (x *Explorer) inspect(s *state) string {
	if s.engine.wrong != "" {
		return s.engine.wrong
	}
	for i := range s.clients {
		slot := &s.clients[i]
		if slot.client == nil {
			break
		}
		if keys := slot.client.history.keys; len(keys) > 0 {
			if wrong := slot.inspect(s.engine, x.decided(s.engine, slot.client.program), keys); wrong != "" {
				return fmt.Sprintf("%s (c%d): %s", when(slot.client.start), i+1, wrong)
			}
		}
	}
	return ""
}

// decided returns the data in which the primary of a program's transaction has its outcome. That of an async commit
// depends on all of its locks, so that they are resolved first.
func (x *Explorer) decided(e *engine, p *Program) *engine {
	if p.Fast {
		return x.settled(e)
	}
	return e
}

// inspect checks a transaction that writes keys, the first of which is the primary. Its outcome is taken from decided.
func (s *slot) inspect(e, decided *engine, keys []string) string {
	c := s.client
	primary := decided.committed(keys[0], c.start)
	for _, k := range keys[1:] {
		switch on := e.committed(k, c.start); {
		case on != 0 && primary == 0:
			return "a secondary is committed, the primary is not"
		case on == 0 && primary != 0 && !e.locked(k, c.start):
			return "the primary is committed, a secondary is lost"
		}
	}
	switch {
	case s.said&saidRolledBack != 0 && primary != 0:
		return "a store has said that it is rolled back, and it is committed"
	case s.said&saidCommitted != 0 && primary == 0:
		return "a store has said that it is committed, and it is not"
	case !c.answered:
	case c.outcome == txn.Committed && primary != c.commitTS:
		return "its caller was told that it is committed, and it is not, or at another timestamp"
	case c.outcome == txn.Aborted && primary != 0:
		return "its caller was told that it is aborted, and it is committed"
	case c.outcome == txn.Unknown && !c.doubted:
		return "its caller was told that its outcome is unknown, although no answer was lost"
	}
	return ""
}

// believe checks the outcomes of transactions that a client has put into its cache.
func (x *Explorer) believe(s *state, facts []ports.Fact) string {
	for i := range facts {
		f := &facts[i]
		for j := range s.clients {
			c := s.clients[j].client
			if c == nil || c.start != f.StartTS {
				continue
			}
			if got := x.decided(s.engine, c.program).commitOf(c.start); got != f.CommitTS {
				return fmt.Sprintf("%s (c%d): a client believes that it was committed at %s, it was at %s", when(c.start), j+1,
					when(f.CommitTS), when(got))
			}
		}
	}
	return ""
}

// end checks a state in which every client has finished or crashed: once all remaining locks are resolved, each
// transaction is committed on all of its keys or on none, and reads have returned what was committed before them.
func (x *Explorer) end(s *state) string {
	// BatchRollback writes no record next to a commit record of the same timestamp, so that a late prewrite can still
	// lock the key. Only timestamps that stores choose can coincide in this way.
	tidy := !x.fast && s.spent[Lose]+s.spent[Duplicate]+s.spent[Crash]+s.spent[Late] == 0
	if l := s.engine.locks; len(l) > 0 && tidy {
		return fmt.Sprintf("%s has ended and left its lock on %s", when(l[0].start), l[0].key)
	}
	e := x.settled(s.engine)
	if e.wrong != "" {
		return e.wrong
	}
	for i := range s.clients {
		c := s.clients[i].client
		if c == nil {
			break
		}
		if wrong := c.end(e); wrong != "" {
			return fmt.Sprintf("%s (c%d) %s", when(max(c.start, c.target.start)), i+1, wrong)
		}
	}
	return ""
}

// end checks a client against data in which all locks are resolved.
func (c *client) end(e *engine) string {
	if c.program.aborts() {
		if got := e.commitOf(c.target.start); c.answered && got != c.commitTS {
			return fmt.Sprintf("was reported to an operator as committed at %s, and it was at %s", when(c.commitTS), when(got))
		}
		return ""
	}
	for _, k := range c.history.keys {
		if e.committed(k, c.start) != e.commitOf(c.start) {
			return "is committed in part"
		}
	}
	return c.history.check(e, c.start)
}

// unprovoked checks a call that has failed although there was no fault, no operator, and no lock has expired. Its
// transaction cannot have lost its locks then, and a write conflict needs another transaction that was not committed
// when this one read.
func (x *Explorer) unprovoked(s *state, member int, e *edge) string {
	switch {
	case s.leaps != 0 || s.spent != Budget{} || x.aborting:
		return ""
	case e.died:
		return "aborted as if it had ended, and no lock has expired"
	case e.conflict == ports.MaxTimestamp:
		return "a write conflict, although it has read nothing without a lock"
	}
	for i := range x.config.Clients {
		c := s.clients[i].client
		if i != member && c.phase != waiting && (c.outcome != txn.Committed || c.commitTS > e.conflict) {
			return ""
		}
	}
	return fmt.Sprintf("a write conflict, although all other transactions were committed by %s", when(e.conflict))
}

// settled returns the data with every lock resolved.
func (x *Explorer) settled(e *engine) *engine {
	if e.settled != nil {
		return e.settled
	}
	data := e.data.Clone()
	for i := range e.locks {
		l := &e.locks[i]
		keys := [][]byte{[]byte(l.key)}
		if l.pessimistic {
			data.PessimisticRollback(&ports.PessimisticRollbackRequest{
				Keys: keys, StartTS: l.start, ForUpdateTS: ports.MaxTimestamp,
			}, wholeSpace, &ports.PessimisticRollbackReply{})
			continue
		}
		data.ResolveLock(&ports.ResolveLockRequest{StartTS: l.start, CommitTS: fate(data, l), Keys: keys}, wholeSpace,
			&ports.ResolveLockReply{})
	}
	e.settled = x.engine(data)
	return e.settled
}

// fate returns the timestamp at which the transaction of a lock is committed, 0 if it is rolled back. The primary
// decides, or, after an async commit, all locks together.
func fate(data *mvcc.Engine, l *held) ports.Timestamp {
	ask := ports.CheckTxnStatusRequest{
		Primary: []byte(l.primary), LockTS: l.start, CurrentTS: ports.Timestamp(math.MaxInt64 - 1), RollbackIfNotExist: true,
	}
	status, others := &ports.CheckTxnStatusReply{}, &ports.CheckSecondaryLocksReply{}
	data.CheckTxnStatus(&ask, status)
	if status.Lock == nil || !status.Lock.UseAsyncCommit {
		return status.CommitTS
	}
	data.CheckSecondaryLocks(&ports.CheckSecondaryLocksRequest{Keys: status.Lock.Secondaries, StartTS: l.start}, others)
	if len(others.Locks) < len(status.Lock.Secondaries) {
		return others.CommitTS
	}
	least := status.Lock.MinCommitTS
	for i := range others.Locks {
		if !others.Locks[i].UseAsyncCommit { // it went on in two phases
			ask.ForceSyncCommit, status = true, &ports.CheckTxnStatusReply{}
			data.CheckTxnStatus(&ask, status)
			return status.CommitTS
		}
		least = max(least, others.Locks[i].MinCommitTS)
	}
	return least
}
