package lock

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// An async-commit transaction is committed as soon as all its keys are locked, with no word of its primary. When its
// client has gone, the keys say what became of it (TiKV: CheckSecondaryLocks). A key that is not locked is rolled back
// by the question, which makes the answer final, and would end a transaction whose client is alive: nothing is asked
// before the primary's lock has expired.

// secondaries is what a [check] learns of such a transaction.
type secondaries struct {
	// locked are the keys that the transaction locked, the primary among them, sorted. The question about the primary
	// leaves them as they are: removing them is up to the client that asked.
	locked [][]byte `fp:"shared"`
	// least is the greatest of the least commit timestamps of the locks: the commit timestamp if every key is locked.
	least ports.Timestamp
}

// survey begins to ask about the secondaries of a transaction whose primary's lock has expired.
func (c *check) survey(env *sm.Env, now ports.Instant, primary *ports.Lock, out *sm.Effects) {
	rest := make([][]byte, 0, len(primary.Secondaries)+1)
	for _, k := range primary.Secondaries {
		rest = append(rest, bytes.Clone(k))
	}
	slices.SortFunc(rest, bytes.Compare)
	rest = slices.CompactFunc(rest, bytes.Equal)
	at, found := slices.BinarySearchFunc(rest, c.question.primary, bytes.Compare)
	if found {
		rest = slices.Delete(rest, at, at+1)
	}
	c.secondaries = secondaries{
		locked: slices.Insert(slices.Clone(rest), at, c.question.primary), least: primary.MinCommitTS,
	}
	c.state, c.walk.rest = checkSurveying, rest
	c.surveyNext(env, now, out)
}

// handOver leaves an unfinished survey to the client's [Cleaner], because its caller has gone. A survey stores nothing
// before its last response, so that callers with short deadlines would otherwise start it again for ever.
func (c *check) handOver(out *sm.Effects) {
	if len(c.secondaries.locked) == 0 && !c.force {
		return
	}
	q := &c.question
	out.Learn(&ports.Fact{Kind: ports.FactLocksLeft, StartTS: q.startTS, Left: &ports.LeftLocks{
		Keys: [][]byte{bytes.Clone(q.primary)}, IsTxnFile: q.txnFile, Attributes: q.attributes, ExpiredAt: q.currentTS,
	}})
}

// surveyNext goes on with the next region, or ends because every key is locked.
func (c *check) surveyNext(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !c.walk.next(env, now, route.Spec{
		Verb: ports.VerbCheckSecondaryLocks, Deadline: c.question.deadline, Attributes: c.question.attributes,
	}, out) {
		c.decided(c.secondaries.least)
	}
}

// onSecondaries reads what became of the keys of one region.
func (c *check) onSecondaries(env *sm.Env, now ports.Instant, result route.Result, out *sm.Effects) {
	reply, ok := result.Reply.(*ports.CheckSecondaryLocksReply)
	switch {
	case result.Kind != route.Replied:
		c.fail(result.Failure)
	case !ok:
		c.fail(protocol("secondaries were asked for, something else was answered"))
	case reply.Err != nil:
		// An error says nothing of the transaction: above all not that it was rolled back.
		c.fail(refused(reply.Err))
	case len(reply.Locks) < c.walk.batch && reply.CommitTS != 0:
		c.decided(reply.CommitTS)
	case len(reply.Locks) < c.walk.batch:
		c.finish(verdict{kind: rolledBack})
	case c.state == checkProbing:
		// The shared locks are gone, and the transaction has prewritten its primary since.
		c.finish(verdict{kind: alive, left: c.left(c.life(env))})
	default:
		c.onLocked(env, now, reply.Locks, out)
	}
}

// onLocked reads the locks of a region in which every key is locked.
func (c *check) onLocked(env *sm.Env, now ports.Instant, locks []ports.Lock, out *sm.Effects) {
	for i := range locks {
		switch l := &locks[i]; {
		case l.StartTS != c.question.startTS:
			c.fail(protocol("the lock of another transaction was answered for a secondary"))
			return
		case !l.UseAsyncCommit:
			// The transaction went on in two phases, so that its primary decides after all.
			c.force, c.secondaries = true, secondaries{}
			c.begin(env, now, out)
			return
		default:
			c.secondaries.least = max(c.secondaries.least, l.MinCommitTS)
		}
	}
	c.walk.served()
	c.surveyNext(env, now, out)
}

// decided ends with a transaction that is committed at a timestamp.
func (c *check) decided(commitTS ports.Timestamp) {
	if commitTS <= c.question.startTS {
		c.fail(protocol("a transaction was committed before its start"))
		return
	}
	c.finish(verdict{kind: committed, commitTS: commitTS})
}
