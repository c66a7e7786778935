package lock

import (
	"bytes"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// check is a child machine that asks the primary of a transaction what became of
// it (TiKV: CheckTxnStatus).
//
//	idle ──Start──▶ asking ──final, alive, ownerless, or failed──▶ finished
//	                 │  ▲ ├─async commit, expired──▶ surveying ──decided, or failed──▶ finished
//	                 │  │ └─shared locks, expired──▶ probing ──answered, or failed──▶ finished
//	                 └──┘ not found: again after a pause while the lock that was met
//	                      is alive, else again with the order to roll back
//
// A primary that is not found may still be written: prewrites of one transaction arrive in any order. Only when the
// lock that was met has expired is TiKV asked to make its absence final. The same holds for a primary with shared
// locks.
type check struct {
	state    checkState
	question question
	// rollback: a transaction that is not found is to be rolled back.
	rollback bool
	// force: the primary decides, although it was locked for an async commit.
	force bool
	// absences counts the answers that the transaction was not found.
	absences    uint8
	secondaries secondaries
	verdict     verdict
	failure     sm.Failure
	// walk has the call of all states; it goes over the secondaries while surveying.
	walk    walk
	request ports.CheckTxnStatusRequest      `fp:"-"`
	inquiry ports.CheckSecondaryLocksRequest `fp:"-"`
}

// question says which transaction is asked about, and for which caller.
type question struct {
	startTS     ports.Timestamp
	primary     []byte `fp:"shared"`
	pessimistic bool
	txnFile     bool
	// follow: primary may be one that the transaction has given up, and has prewritten as a secondary.
	follow bool
	// ttl is the life of the lock that was met, 0 if TiKV returned none.
	ttl uint64
	// callerTS is above what the transaction's commit is to be pushed; 0 does not
	// push. currentTS is the oracle's.
	callerTS, currentTS ports.Timestamp
	attributes          ports.Attributes
	deadline            ports.Instant
}

type checkState uint8

const (
	checkIdle checkState = iota
	checkAsking
	checkSurveying
	checkProbing
	checkFinished
)

var checkStates = [...]string{
	checkIdle: "idle", checkAsking: "asking", checkSurveying: "surveying", checkProbing: "probing",
	checkFinished: "finished",
}

// maxAbsences is how often a transaction that is not found is asked for before its
// lock counts as alive: with the pauses of backoff.TxnNotFound about 60 ms, in
// which a primary that is on its way arrives.
const maxAbsences = 6

// hopCall is the address of a routed call below its parent.
const hopCall = 1

// Start begins to ask. Afterwards the machine may be Done at once, when the
// deadline has passed.
func (c *check) Start(env *sm.Env, now ports.Instant, q question, out *sm.Effects) {
	c.question, c.force, c.secondaries = q, false, secondaries{}
	c.begin(env, now, out)
	c.onCallState(env, now, out)
}

// begin asks the primary.
func (c *check) begin(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.state, c.rollback, c.absences, c.verdict, c.failure = checkAsking, false, 0, verdict{}, sm.Failure{}
	c.walk.start(env, now, route.Spec{
		Verb: ports.VerbCheckTxnStatus, Key: c.question.primary, Deadline: c.question.deadline,
		Attributes: c.question.attributes,
	}, out)
}

// Done reports that there is a verdict, or that failure says why not.
func (c *check) Done() bool { return c.state == checkFinished }

// Step moves the machine by one event.
func (c *check) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("lock.check", checkStates[c.state], ev.Kind)
	switch c.state {
	case checkAsking, checkSurveying, checkProbing:
		if ev.Kind == ports.EventCancel || env.Hop(ev) == hopCall {
			c.walk.step(env, ev, out)
			c.onCallState(env, ev.Now, out)
		}
	case checkIdle, checkFinished:
	}
}

// onCallState acts on the state of the call. An answer can lead to another question, which can fail or be ready at
// once.
func (c *check) onCallState(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for c.state != checkIdle && c.state != checkFinished {
		switch c.walk.call.State() {
		case route.Idle, route.Waiting:
			return
		case route.Ready:
			c.send(env, now, out)
			return
		case route.Finished:
			c.onResult(env, now, out)
		}
	}
}

func (c *check) send(env *sm.Env, now ports.Instant, out *sm.Effects) {
	q := &c.question
	if c.state != checkAsking {
		c.inquiry = ports.CheckSecondaryLocksRequest{Keys: c.walk.within(env, 0), StartTS: q.startTS}
		c.walk.send(env, now, &c.inquiry, out)
		return
	}
	// VerifyIsPrimary keeps a pessimistic lock that names a primary which its
	// transaction has given up from being judged by that key (pingcap/tidb#42937).
	c.request = ports.CheckTxnStatusRequest{
		Primary: q.primary, LockTS: q.startTS, CallerStartTS: q.callerTS, CurrentTS: q.currentTS,
		RollbackIfNotExist: c.rollback, ForceSyncCommit: c.force, ResolvingPessimisticLock: q.pessimistic,
		VerifyIsPrimary: true, IsTxnFile: q.txnFile,
	}
	c.walk.send(env, now, &c.request, out)
}

func (c *check) onResult(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if c.state != checkAsking {
		c.onSecondaries(env, now, c.walk.call.Result(), out)
		return
	}
	switch r := c.walk.call.Result(); r.Kind {
	case route.Replied:
		reply, ok := r.Reply.(*ports.CheckTxnStatusReply)
		switch {
		case !ok:
			c.fail(protocol("a status was asked for, something else was answered"))
		case reply.Err != nil:
			c.onKeyError(env, now, reply.Err, out)
		default:
			c.onStatus(env, now, reply, out)
		}
	case route.Failed, route.Regroup:
		c.fail(r.Failure)
	}
}

func (c *check) onKeyError(env *sm.Env, now ports.Instant, e *ports.KeyError, out *sm.Effects) {
	switch e.Kind {
	case ports.KeyTxnNotFound:
		c.onAbsent(env, now, out)
		return
	case ports.KeyPrimaryMismatch:
		q := &c.question
		if sharedByOthers(&e.Lock, q.startTS) {
			c.onShared(env, now, out)
			return
		}
		if q.follow && e.Lock.StartTS == q.startTS {
			q.primary, q.follow = bytes.Clone(e.Lock.Primary), false
			c.begin(env, now, out)
			return
		}
		// A pessimistic lock can be left over from a primary that was given up. A
		// prewrite lock cannot, so that nothing is known of its transaction.
		if q.pessimistic {
			c.finish(verdict{kind: ownerless})
			return
		}
	case ports.KeyErrorNone, ports.KeyErrorOther, ports.KeyLocked, ports.KeyWriteConflict, ports.KeyAlreadyExists,
		ports.KeyRetryable, ports.KeyAbort, ports.KeyDeadlock, ports.KeyCommitTSExpired, ports.KeyCommitTSTooLarge,
		ports.KeyAssertionFailed, ports.KeyTxnLockNotFound:
	}
	c.fail(refused(e))
}

// onAbsent decides what it means that the primary holds neither lock nor record.
func (c *check) onAbsent(env *sm.Env, now ports.Instant, out *sm.Effects) {
	q := &c.question
	life := c.life(env)
	if ts.Expired(q.startTS, life, q.currentTS) {
		if c.rollback {
			c.fail(protocol("a transaction that was to be rolled back was not found"))
			return
		}
		c.rollback = true
		env.Enter(hopCall)
		c.walk.call.Again(env, now, out)
		env.Leave()
		return
	}
	c.absences++
	if q.pessimistic || c.absences >= maxAbsences {
		c.finish(verdict{kind: alive, left: c.left(life)})
		return
	}
	env.Enter(hopCall)
	c.walk.call.Pause(env, now, backoff.TxnNotFound, 0, out)
	env.Leave()
}

// life is the life of the lock that was met. TiKV reports a life of 0 for a lock that is to be resolved at once, which
// is no reason to roll back a transaction whose primary is not written yet: such a lock counts as long-lived.
func (c *check) life(env *sm.Env) uint64 {
	if c.question.ttl > 0 {
		return c.question.ttl
	}
	return uint64(env.Knobs.MaxLockTTL / time.Millisecond)
}

// left returns how long a lock of the transaction lives at least. It is never 0: a caller that met a lock of a live
// transaction must pause before it sends its request again.
func (c *check) left(ttl uint64) time.Duration {
	return max(ts.Until(c.question.startTS, ttl, c.question.currentTS), time.Millisecond)
}

// onStatus reads a status. What is final is known from the action, never from the
// absence of a life (kvproto#705): a lock that was lost or removed says nothing of
// the transaction.
func (c *check) onStatus(env *sm.Env, now ports.Instant, r *ports.CheckTxnStatusReply, out *sm.Effects) {
	switch {
	case r.CommitTS > 0:
		if r.CommitTS <= c.question.startTS || r.TTL > 0 || r.Lock != nil {
			c.fail(protocol("a transaction was committed before its start, or while it is locked"))
			return
		}
		c.finish(verdict{kind: committed, commitTS: r.CommitTS})
	case r.TTL > 0 || r.Lock != nil:
		c.onAlive(env, now, r, out)
	default:
		c.onEnded(r.Action)
	}
}

// onAlive reads the status of a transaction whose primary is locked.
func (c *check) onAlive(env *sm.Env, now ports.Instant, r *ports.CheckTxnStatusReply, out *sm.Effects) {
	v := verdict{kind: alive, left: c.left(r.TTL)}
	async := r.Lock != nil && r.Lock.UseAsyncCommit
	switch {
	case async && !c.force && ts.Expired(c.question.startTS, r.TTL, c.question.currentTS):
		c.survey(env, now, r.Lock, out)
		return
	case r.Action == ports.ActionMinCommitTSPushed && c.question.callerTS != 0 && !async:
		v.kind = pushed
	}
	c.finish(v)
}

// onEnded reads the status of a transaction whose primary is neither locked nor
// committed.
func (c *check) onEnded(a ports.TxnAction) {
	switch a {
	case ports.ActionNone, ports.ActionTTLExpireRollback, ports.ActionLockNotExistRollback:
		c.finish(verdict{kind: rolledBack})
		return
	case ports.ActionTTLExpirePessimisticRollback, ports.ActionLockNotExistDoNothing:
		if c.question.pessimistic {
			c.finish(verdict{kind: ownerless})
			return
		}
	case ports.ActionMinCommitTSPushed:
	}
	c.fail(protocol("the status of a transaction makes no sense"))
}

func (c *check) finish(v verdict) { c.state, c.verdict = checkFinished, v }

func (c *check) fail(f sm.Failure) { c.state, c.failure = checkFinished, f }

// protocol is the failure of an answer that the protocol does not allow.
func protocol(text string) sm.Failure { return sm.Failure{Code: sm.FailProtocol, Text: text} }

// refused is the failure of a key error that no retry mends.
func refused(e *ports.KeyError) sm.Failure {
	return sm.Failure{Code: sm.FailRejected, KeyError: e.Clone()}
}

// CloneInto implements [sm.Cloneable].
func (c *check) CloneInto(dst *check) {
	walk := dst.walk
	c.walk.cloneInto(&walk)
	*dst = *c
	dst.walk = walk
}

// Fingerprint implements [sm.Machine].
func (c *check) Fingerprint(h *sm.Hash) {
	h.Uint(uint64(c.state))
	c.question.fingerprint(h)
	h.Bool(c.rollback)
	h.Bool(c.force)
	h.Uint(uint64(c.absences))
	h.Keys(c.secondaries.locked)
	h.TS(c.secondaries.least)
	c.verdict.fingerprint(h)
	c.failure.Fingerprint(h)
	c.walk.fingerprint(h)
}

func (q *question) fingerprint(h *sm.Hash) {
	h.TS(q.startTS)
	h.Bytes(q.primary)
	h.Bool(q.pessimistic)
	h.Bool(q.txnFile)
	h.Bool(q.follow)
	h.Uint(q.ttl)
	h.TS(q.callerTS)
	h.TS(q.currentTS)
	h.Attributes(&q.attributes)
	h.Instant(q.deadline)
}

// String implements [sm.Machine].
func (c *check) String() string {
	return "lock.check " + checkStates[c.state] + ": " + c.walk.call.String()
}
