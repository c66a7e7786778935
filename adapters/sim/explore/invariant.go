package explore

import (
	"fmt"
	"math"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// This file checks the invariants. Invariants of the stored data are checked once per engine, invariants of a request
// once per execution, and the rest in each state. All violations are stable: later steps cannot remove them, so no
// reduction hides one. Each function returns a description of the violation, or "" if there is none.

// checkInvariants checks that no transaction is committed twice.
func (e *engine) checkInvariants() string {
	for i := range e.versions {
		for j := range e.versions {
			v, w := &e.versions[i], &e.versions[j]
			switch {
			case i == j || v.start != w.start:
			case v.commit != w.commit:
				return fmt.Sprintf("%s is committed at %s and at %s", tsName(v.start), tsName(v.commit), tsName(w.commit))
			case v.key == w.key:
				return fmt.Sprintf("%s is committed twice on %s", tsName(v.start), v.key)
			}
		}
	}
	return ""
}

// checkOverlap checks that if two optimistic transactions wrote the same key, one started after the other committed.
func (e *engine) checkOverlap() string {
	for i := range e.versions {
		for j := range e.versions {
			if v, w := &e.versions[i], &e.versions[j]; v.key == w.key && v.commit < w.commit && w.start < v.commit {
				return fmt.Sprintf("%s and %s overlap, and both wrote %s", tsName(v.start), tsName(w.start), v.key)
			}
		}
	}
	return ""
}

// checkTransition checks that a request has not removed a version, committed below a lock's min_commit_ts, or locked a
// key that the transaction has committed. As an exception, a late request that locks with conflict may lock a committed
// key, and that lock expires.
func checkTransition(before, after *engine) string {
	if before == after {
		return ""
	}
	for i := range before.versions {
		if v := &before.versions[i]; after.committed(v.key, v.start) != v.commit {
			return fmt.Sprintf("the commit of %s on %s is gone", tsName(v.start), v.key)
		}
	}
	for i := range before.locks {
		l := &before.locks[i]
		if ts := after.committed(l.key, l.start); ts != 0 && ts < l.minCommitTS {
			return fmt.Sprintf("%s is committed below its least timestamp", tsName(l.start))
		}
	}
	for i := range after.locks {
		if l := &after.locks[i]; !l.forced && after.committed(l.key, l.start) != 0 {
			return fmt.Sprintf("%s is committed on %s, and locks it again", tsName(l.start), l.key)
		}
	}
	return ""
}

// outcomeInReply returns the start_ts and the outcome that a reply reports, or zeros if it reports none.
func outcomeInReply(req ports.Request, body ports.Reply) (ports.Timestamp, outcomeSet) {
	switch q := req.(type) {
	case *ports.CommitRequest:
		if r, ok := body.(*ports.CommitReply); ok && r.Err == nil {
			return q.StartTS, reportedCommit
		}
	case *ports.BatchRollbackRequest:
		if r, ok := body.(*ports.BatchRollbackReply); ok && r.Err == nil {
			return q.StartTS, reportedRollback
		}
	case *ports.PrewriteRequest:
		if r, ok := body.(*ports.PrewriteReply); ok && r.OnePCCommitTS != 0 {
			return q.StartTS, reportedCommit
		}
	case *ports.CheckSecondaryLocksRequest:
		switch r, ok := body.(*ports.CheckSecondaryLocksReply); {
		case !ok || r.Err != nil || len(r.Locks) == len(q.Keys):
		case r.CommitTS != 0:
			return q.StartTS, reportedCommit
		default:
			return q.StartTS, reportedRollback
		}
	case *ports.CheckTxnStatusRequest:
		switch r, ok := body.(*ports.CheckTxnStatusReply); {
		case !ok || r.Err != nil:
		case r.CommitTS != 0:
			return q.LockTS, reportedCommit
		case r.Lock == nil && isFinalRollback(r.Action):
			return q.LockTS, reportedRollback
		}
	}
	return 0, 0
}

// isFinalRollback reports whether a status without a lock means that the transaction is permanently rolled back. A
// transaction whose pessimistic lock has expired may continue.
func isFinalRollback(a ports.TxnAction) bool {
	return a != ports.ActionLockNotExistDoNothing && a != ports.ActionTTLExpirePessimisticRollback
}

// checkInvariants checks a state.
func (x *Explorer) checkInvariants(s *state) string {
	if s.engine.violation != "" {
		return s.engine.violation
	}
	for i := range s.clients {
		slot := &s.clients[i]
		if slot.client == nil {
			break
		}
		if keys := slot.client.history.keys; len(keys) > 0 {
			if wrong := slot.checkInvariants(s.engine, x.outcomeData(s.engine, slot.client.program), keys); wrong != "" {
				return fmt.Sprintf("%s (c%d): %s", tsName(slot.client.start), i+1, wrong)
			}
		}
	}
	return ""
}

// outcomeData returns the data in which the primary shows the outcome of a program's transaction. The outcome of an
// async commit depends on all its locks, so these locks are resolved first.
func (x *Explorer) outcomeData(e *engine, p *Program) *engine {
	if p.Fast {
		return x.resolveAll(e)
	}
	return e
}

// checkInvariants checks a transaction that writes keys, primary first. The transaction's outcome is read from the
// engine decided.
func (s *slot) checkInvariants(e, decided *engine, keys []string) string {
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
	case s.reported&reportedRollback != 0 && primary != 0:
		return "a store has said that it is rolled back, and it is committed"
	case s.reported&reportedCommit != 0 && primary == 0:
		return "a store has said that it is committed, and it is not"
	case !c.answered:
	case c.outcome == txn.Committed && primary != c.commitTS:
		return "its caller was told that it is committed, and it is not, or at another timestamp"
	case c.outcome == txn.Aborted && primary != 0:
		return "its caller was told that it is aborted, and it is committed"
	case c.outcome == txn.Unknown && !c.mayBeUnknown:
		return "its caller was told that its outcome is unknown, although no answer was lost"
	}
	return ""
}

// checkCachedStatuses checks the outcomes that a client has added to its transaction status cache.
func (x *Explorer) checkCachedStatuses(s *state, facts []ports.Fact) string {
	for i := range facts {
		f := &facts[i]
		for j := range s.clients {
			c := s.clients[j].client
			if c == nil || c.start != f.StartTS {
				continue
			}
			if got := x.outcomeData(s.engine, c.program).commitOf(c.start); got != f.CommitTS {
				return fmt.Sprintf("%s (c%d): a client believes that it was committed at %s, it was at %s", tsName(c.start), j+1,
					tsName(f.CommitTS), tsName(got))
			}
		}
	}
	return ""
}

// checkTerminal checks a state in which every client has finished or crashed. After all remaining locks are resolved,
// each transaction must be committed on all of its keys or on none, and each read must have returned the visible
// version.
func (x *Explorer) checkTerminal(s *state) string {
	// Locks may remain after one-phase or async commits even without faults. BatchRollback writes no record next to a
	// commit record of the same timestamp, so a late prewrite can still lock the key. Only timestamps that stores choose
	// can coincide in this way.
	tidy := !x.fast && s.spent[Lose]+s.spent[Duplicate]+s.spent[Crash]+s.spent[Late] == 0
	if l := s.engine.locks; len(l) > 0 && tidy {
		return fmt.Sprintf("%s has ended and left its lock on %s", tsName(l[0].start), l[0].key)
	}
	e := x.resolveAll(s.engine)
	if e.violation != "" {
		return e.violation
	}
	for i := range s.clients {
		c := s.clients[i].client
		if c == nil {
			break
		}
		if wrong := c.checkTerminal(e, s.leaps != 0); wrong != "" {
			return fmt.Sprintf("%s (c%d) %s", tsName(max(c.start, c.target.start)), i+1, wrong)
		}
	}
	if x.config.SerialOrder {
		return x.checkSerialOrder(s, e)
	}
	return ""
}

// checkTerminal checks a client against data in which all locks are resolved. expired says whether locks have expired.
func (c *client) checkTerminal(e *engine, expired bool) string {
	if c.program.aborts() {
		if got := e.commitOf(c.target.start); c.answered && got != c.commitTS {
			return fmt.Sprintf("was reported to an operator as committed at %s, and it was at %s",
				tsName(c.commitTS), tsName(got))
		}
		return ""
	}
	for _, k := range c.history.keys {
		if e.committed(k, c.start) != e.commitOf(c.start) {
			return "is committed in part"
		}
	}
	if commit := e.commitOf(c.start); c.program.hasTimeLimit() && commit.Physical() > c.start.Physical() {
		return fmt.Sprintf("was committed at %s, after its time limit", tsName(commit))
	}
	wrong := c.history.check(e, c.start, expired)
	if wrong == "" && c.program.Serializable {
		return c.checkSerializable(e)
	}
	return wrong
}

// checkUnexplainedFailure checks a call that failed although there was no fault, no operator and no expired lock. The
// transaction then cannot have lost its locks. A write conflict requires another transaction that was not yet committed
// at the read timestamp, or an unchanged entry that the call has found to be wrong. A serializable commit may also give
// way to a lock that it cannot push, whose commit_ts it cannot know. A shared commit gives way to any live lock.
//
// A cancelled call is no reason for an abort, because it must leave the locks of earlier calls in place.
func (x *Explorer) checkUnexplainedFailure(s *state, member int, e *edge) string {
	existed := func(key string) bool { return s.engine.visible(key, e.to.start).exists() }
	spent := s.spent
	if e.aborted {
		spent[Cancel] = 0
	}
	switch {
	case s.leaps != 0 || spent != Budget{} || x.aborting:
		return ""
	case e.aborted:
		return "aborted as if it had ended, and no lock has expired"
	case e.conflict == ports.MaxTimestamp:
		return "a write conflict, although it has read nothing without a lock"
	case slices.ContainsFunc(e.claimedAbsent, existed):
		return ""
	}
	for i := range x.config.Clients {
		c := s.clients[i].client
		rival := c.outcome != txn.Committed || c.commitTS > e.conflict ||
			(e.failsOnLock || c.program.forbidsPushes()) && c.start == e.gaveWayTo
		if i != member && c.phase != waiting && rival {
			return ""
		}
	}
	return fmt.Sprintf("a write conflict, although all other transactions were committed by %s", tsName(e.conflict))
}

// resolveAll returns the data with every lock resolved.
func (x *Explorer) resolveAll(e *engine) *engine {
	if e.resolved != nil {
		return e.resolved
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
		data.ResolveLock(&ports.ResolveLockRequest{StartTS: l.start, CommitTS: resolveOutcome(data, l), Keys: keys},
			wholeSpace, &ports.ResolveLockReply{})
	}
	e.resolved = x.engine(data)
	return e.resolved
}

// resolveOutcome returns the commit_ts of a lock's transaction, or 0 if it is rolled back. The primary determines the
// outcome. For an async commit, all locks determine it together.
func resolveOutcome(data *mvcc.Engine, l *lockInfo) ports.Timestamp {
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
	minCommitTS := status.Lock.MinCommitTS
	for i := range others.Locks {
		if !others.Locks[i].UseAsyncCommit { // the transaction fell back to two-phase commit
			ask.ForceSyncCommit, status = true, &ports.CheckTxnStatusReply{}
			data.CheckTxnStatus(&ask, status)
			return status.CommitTS
		}
		minCommitTS = max(minCommitTS, others.Locks[i].MinCommitTS)
	}
	return minCommitTS
}
