package lock

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// An async commit transaction is committed as soon as all its keys are prewritten, regardless of the primary's state.
// If its client has crashed, the secondaries determine the outcome (TiKV: CheckSecondaryLocks). The request rolls back
// any key that is not locked. That makes the result final, but would abort a transaction whose client is alive, so the
// request is sent only after the primary lock has expired.

// secondaries holds the state of a [statusCheck] of an async commit transaction.
type secondaries struct {
	// locked lists all of the transaction's keys in sorted order, including the primary. CheckTxnStatus leaves their locks
	// in place, so this client must remove them.
	locked [][]byte `fp:"shared"`
	// minCommitTS is the highest min_commit_ts among the locks. It becomes commit_ts if every key is locked.
	minCommitTS ports.Timestamp
}

// checkSecondaries starts to check the secondaries of a transaction whose primary lock has expired.
func (c *statusCheck) checkSecondaries(env *sm.Env, now ports.Instant, primary *ports.Lock, out *sm.Effects) {
	rest := make([][]byte, 0, len(primary.Secondaries)+1)
	for _, k := range primary.Secondaries {
		rest = append(rest, bytes.Clone(k))
	}
	slices.SortFunc(rest, bytes.Compare)
	rest = slices.CompactFunc(rest, bytes.Equal)
	at, found := slices.BinarySearchFunc(rest, c.query.primary, bytes.Compare)
	if found {
		rest = slices.Delete(rest, at, at+1)
	}
	c.secondaries = secondaries{
		locked: slices.Insert(slices.Clone(rest), at, c.query.primary), minCommitTS: primary.MinCommitTS,
	}
	c.state, c.keyWalk.remaining = checkSurveying, rest
	c.checkNextRegion(env, now, out)
}

// handOver hands an unfinished check of secondaries to the client's [Cleaner] when the caller has stopped. The check
// stores nothing until its last response, so callers with short deadlines would otherwise restart it forever.
func (c *statusCheck) handOver(out *sm.Effects) {
	if len(c.secondaries.locked) == 0 && !c.forceSyncCommit {
		return
	}
	q := &c.query
	out.Learn(&ports.Fact{Kind: ports.FactLocksLeft, StartTS: q.startTS, Left: &ports.LeftLocks{
		Keys: [][]byte{bytes.Clone(q.primary)}, IsTxnFile: q.txnFile, Attributes: q.attributes, ExpiredAt: q.currentTS,
	}})
}

// checkNextRegion checks the secondaries in the next region. If none remain, every key is locked and the transaction is
// committed.
func (c *statusCheck) checkNextRegion(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !c.keyWalk.next(env, now, route.Spec{
		Verb: ports.VerbCheckSecondaryLocks, Deadline: c.query.deadline, Attributes: c.query.attributes,
	}, out) {
		c.finishCommitted(c.secondaries.minCommitTS)
	}
}

// onSecondaries handles the CheckSecondaryLocks result of one region.
func (c *statusCheck) onSecondaries(env *sm.Env, now ports.Instant, result route.Result, out *sm.Effects) {
	reply, ok := result.Reply.(*ports.CheckSecondaryLocksReply)
	switch {
	case result.Kind != route.Replied:
		c.fail(result.Failure)
	case !ok:
		c.fail(protocolFailure("unexpected response type for CheckSecondaryLocks"))
	case reply.Err != nil:
		// An error says nothing about the transaction. In particular, it does not imply a rollback.
		c.fail(keyErrorFailure(reply.Err))
	case len(reply.Locks) < c.keyWalk.batchLen && reply.CommitTS != 0:
		c.finishCommitted(reply.CommitTS)
	case len(reply.Locks) < c.keyWalk.batchLen:
		c.finish(txnStatus{kind: statusRolledBack})
	case c.state == checkProbing:
		// The shared locks are gone, and the transaction has prewritten its primary since.
		c.finish(txnStatus{kind: statusAlive, remainingTTL: c.remainingTTL(c.lockTTL(env))})
	default:
		c.onAllLocked(env, now, reply.Locks, out)
	}
}

// onAllLocked handles a region in which every requested key is locked.
func (c *statusCheck) onAllLocked(env *sm.Env, now ports.Instant, locks []ports.Lock, out *sm.Effects) {
	for i := range locks {
		switch l := &locks[i]; {
		case l.StartTS != c.query.startTS:
			c.fail(protocolFailure("the lock of another transaction was answered for a secondary"))
			return
		case !l.UseAsyncCommit:
			// The transaction fell back to two-phase commit, so its primary decides the status.
			c.forceSyncCommit, c.secondaries = true, secondaries{}
			c.checkPrimary(env, now, out)
			return
		default:
			c.secondaries.minCommitTS = max(c.secondaries.minCommitTS, l.MinCommitTS)
		}
	}
	c.keyWalk.finishBatch()
	c.checkNextRegion(env, now, out)
}

// finishCommitted finishes the check with a committed status, after validating commitTS.
func (c *statusCheck) finishCommitted(commitTS ports.Timestamp) {
	if commitTS <= c.query.startTS {
		c.fail(protocolFailure("a transaction was committed before its start"))
		return
	}
	c.finish(txnStatus{kind: statusCommitted, commitTS: commitTS})
}
