package txn

import (
	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// Params say what is to be committed.
type Params struct {
	StartTS ports.Timestamp
	// Began is the instant at which the oracle gave StartTS; 0 when StartTS came
	// from elsewhere.
	Began ports.Instant
	// View holds the writes; its memory is borrowed until the machine is Done.
	View buffer.View
	// Locks are the keys that were locked before; their memory is borrowed, too.
	Locks Locks
	// Deadline bounds the time until the answer. Leaves is when the caller leaves, if that is earlier; 0 if it stays.
	Deadline   ports.Instant
	Leaves     ports.Instant
	Attributes ports.Attributes
	// Fast allows modes that commit with the prewrites. Causal spares them a timestamp: the transaction is then ordered
	// after those that it has read from or overwritten, and not after every one that was committed before.
	Fast, Causal bool
	// CommitAfter is a timestamp that the commit timestamp exceeds, 0 if there is none.
	CommitAfter ports.Timestamp
	// Check lets the caller refuse commit timestamps; see [Commit.Asks].
	Check bool
	// FailOnLock makes the lock of a transaction that is alive a conflict. Otherwise it is waited for.
	FailOnLock bool
	// Abort rolls the transaction back instead of committing it. It ends one that a [Contention] has left prewritten.
	Abort bool
	// Pace is that of the [Outcome] of an earlier transaction of the client, 0 if there was none.
	Pace int
	// Flushed is what a [Load] has locked: everything, so that View must be empty. Nil if there was none.
	Flushed *Flushed
}

// Commit is the root machine that commits one transaction.
//
//	idle ──Start──▶ prewriting ──▶ fetching ──▶ deciding ──committed──▶ sweeping ──▶ finished
//	 │ ▲               │  ▲         ▲ │ ▲ │      │ │ └──────unknown────────────────▶ finished
//	 │ │fast           │  │ lagging─┘ │ └─┼expired │
//	 ▼ │               │  │    ▲──────┘   │        │ aborted
//	preparing ─────────┼──┘               ▼        ▼
//	    │              ├─failed, cancel▶ rolling back ─────────────────────────────▶ finished
//	    └─failed       ├─committed by the prewrites ──▶ sweeping
//	                   └─in doubt──▶ verifying ──▶ rolling back, or unknown
//
// With Params.Check, fetching leads to asking, where the caller allows or refuses the commit timestamp.
//
// With [Locks].Blind, prewriting may lead to finished with a [Contention].
//
// A pipelined transaction, whose keys are all locked, begins with fetching.
//
// Without anything to write, or before anything could be locked, it ends at once.
// Fetching is about the commit timestamp and about the safe point: prewrites notice no
// conflict that the garbage collector has removed the traces of. A transaction that its prewrites can commit asks for
// both before them, while preparing: nothing may object afterwards. The caller is answered on the way to sweeping,
// rolling back or finished, or by a cancel while the transaction may be committed already. See the package comment. Not
// safe for concurrent use.
type Commit struct {
	commit
	prewrite  prewrite
	fetch     ts.Fetch
	safePoint gc.Check
	primary   primary
	sweep     sweep
	heartbeat heartbeat
	// area commits or rolls back what a Load has locked.
	area rangeSweep
	// flushed is that of [Params], with a zero value for nil.
	flushed Flushed `fp:"shared"`
}

// commit is what a Commit is about, apart from its children.
type commit struct {
	terms  terms
	writes writes
	state  commitState
	// answered: outcome is final.
	answered bool
	outcome  Outcome
	trouble  sm.FailureRef

	// least is the commit timestamp that TiKV demands at least, 0 if it has not;
	// wait and pauses belong to the time until the oracle has passed it.
	least  ports.Timestamp
	wait   uint32
	pauses backoff.Backoff

	// fast is that of [Params]. causal: the transaction needs no present timestamp before its prewrites. after is
	// CommitAfter.
	fast, causal bool
	after        ports.Timestamp
	// check is that of [Params]; allowed is the caller's answer.
	check, allowed bool
	// aborts is Abort of [Params]. contended: the commit has ended with a [Contention].
	aborts, contended bool
}

type commitState uint8

const (
	commitIdle commitState = iota
	commitPreparing
	commitPrewriting
	commitVerifying
	commitFetching
	commitLagging
	commitAsking
	commitDeciding
	commitSweeping
	commitRollingBack
	commitFinished
)

var commitStates = [...]string{
	commitIdle: "idle", commitPreparing: "preparing", commitPrewriting: "prewriting", commitVerifying: "verifying",
	commitFetching: "fetching", commitLagging: "lagging", commitAsking: "asking", commitDeciding: "deciding",
	commitSweeping: "sweeping", commitRollingBack: "rolling back", commitFinished: "finished",
}

// The addresses of the children.
const (
	hopPrewrite = 1 + iota
	hopFetch
	hopPrimary
	hopSweep
	hopHeartbeat
	hopSafePoint
	hopFlushed
)

// Init prepares a commit; EventStart begins it. Memory of an earlier one is reused.
func (c *Commit) Init(p Params) {
	if c.state != commitIdle { // nothing else was touched before it began
		c.reset()
	}
	c.writes = collect(&p.View, &p.Locks)
	c.terms = terms{
		start: p.StartTS, began: p.Began, deadline: p.Deadline, leaves: p.Leaves, size: c.writes.size,
		attributes: p.Attributes,
		floor:      max(p.StartTS, p.Locks.ForUpdateTS, p.Locks.ReadTS), forUpdate: p.Locks.ForUpdateTS,
		lateLocks: p.Locks.Late, failOnLock: p.FailOnLock, blind: p.Locks.Blind, pace: p.Pace,
	}
	c.check, c.aborts = p.Check, p.Abort
	if p.Locks.Prewritten {
		// The primary may have the min_commit_ts of the earlier commit, and a forced lock a timestamp that PD has yet
		// to issue.
		c.least = c.terms.floor + 1
	}
	if p.Flushed != nil {
		c.takeOver(p.Flushed, p.CommitAfter)
		return
	}
	c.fast, c.causal, c.after = p.Fast && !p.Locks.Prewritten, p.Causal && p.CommitAfter <= p.StartTS, p.CommitAfter
	if len(c.writes.keys) > 0 {
		c.terms.primary = c.writes.keys[c.writes.primary]
	}
}

// Forget lets go of everything that belongs to a transaction, but keeps memory for
// the next one. The machine must be Done; Init is next.
func (c *Commit) Forget() {
	c.reset()
	c.prewrite.forget()
	c.sweep.forget()
}

// reset forgets an earlier commit but for its memory, in place: the machine is large, and copying it costs.
func (c *Commit) reset() {
	if c.terms.pipelined { // no other commit uses them
		c.area, c.flushed = rangeSweep{}, Flushed{}
	}
	c.commit = commit{}
	c.prewrite.reset()
	c.fetch = ts.Fetch{}
	c.safePoint = gc.Check{}
	c.primary.reset()
	c.sweep.reset()
	c.heartbeat.reset()
}

// Outcome returns what became of the transaction; final once answered.
func (c *Commit) Outcome() Outcome { return c.outcome }

// Primary returns the key that decides about the transaction, which is borrowed from the write buffer.
func (c *Commit) Primary() []byte { return c.terms.primary }

// Locked returns the keys that the commit locks, in order, which are borrowed like the primary. Keys that are only
// checked are not among them.
func (c *Commit) Locked() [][]byte { return c.writes.locked }

// Asks returns the timestamp at which the transaction is to be committed, and true when the machine has answered only
// to ask whether that may be. The caller calls Allow and runs it on. A machine asks once for each timestamp.
func (c *Commit) Asks() (ports.Timestamp, bool) { return c.fetch.TS(), c.state == commitAsking }

// Allow tells whether the timestamp may be used.
func (c *Commit) Allow(ok bool) { c.allowed = ok }

// Answered reports whether the caller was released.
func (c *Commit) Answered() bool { return c.answered }

// Committing reports whether a request that can decide the commit was submitted and has not been proven to be without
// effect: a caller that abandons the machine must not report the transaction as aborted.
func (c *Commit) Committing() bool {
	kind := c.primary.fate.kind
	if c.state == commitPrewriting || c.state == commitVerifying {
		kind = c.prewrite.fate()
	}
	return kind == maybe || kind == committed
}

// Trouble returns the first failure after the answer, for logs: secondaries that could not be committed or rolled back
// are left to the reads and writes that meet their locks. Nil if there was none.
func (c *Commit) Trouble() *sm.Failure { return c.trouble.OrNil() }

// Done implements [sm.Machine].
func (c *Commit) Done() bool { return c.state == commitFinished }

// Step implements [sm.Machine].
func (c *Commit) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("txn.Commit", commitStates[c.state], ev.Kind)
	hop := env.Hop(ev)
	switch {
	case ev.Kind == ports.EventCancel:
		c.onCancel(env, ev, out)
		return
	case hop == hopHeartbeat:
		env.Enter(hopHeartbeat)
		c.heartbeat.Step(env, ev, out)
		env.Leave()
		return
	}
	switch c.state {
	case commitIdle:
		if ev.Kind == ports.EventStart {
			c.onStart(env, ev.Now, out)
		}
	case commitPrewriting:
		if hop == hopPrewrite {
			c.onPrewriting(env, ev, out)
		}
	case commitPreparing, commitVerifying, commitFetching:
		if hop == hopFetch || hop == hopSafePoint {
			c.onFetching(env, ev, hop, out)
		}
	case commitLagging:
		if ev.Kind == ports.EventTimer && ev.Tok.Gen == c.wait {
			c.onLagging(env, ev.Now, out)
		}
	case commitAsking:
		if ev.Kind == ports.EventStart {
			c.onAsked(env, ev.Now, out)
		}
	case commitDeciding:
		if hop == hopPrimary {
			c.onDeciding(env, ev, out)
		}
	case commitSweeping, commitRollingBack:
		switch hop {
		case hopSweep:
			c.onSweep(env, ev, out)
		case hopFlushed:
			c.onArea(env, ev, out)
		case hopPrewrite:
			c.prewrite.late(env, ev, out)
		}
	case commitFinished:
	}
}

// onCancel aborts before the commit point. After it the caller leaves, and the
// machine goes on. In both cases the failure says what was tried until now.
func (c *Commit) onCancel(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if c.answered {
		return
	}
	switch c.state {
	case commitPrewriting:
		if c.prewrite.fate() == maybe {
			c.leave(c.prewrite.soFar(env, ev, out), out)
			return
		}
		c.prewrite.cancel(env, ev, out)
		c.abort(env, ev.Now, c.prewrite.failure.Get(), out)
	case commitVerifying:
		c.leave(c.safePoint.Failure(), out)
	case commitPreparing, commitFetching:
		failure := c.safePoint.Failure()
		if asked := c.state == commitFetching || !c.causal; asked && !c.fetch.Done() {
			c.fetch.Step(env, ev, out)
			failure = c.fetch.Failure().Get()
		}
		c.abort(env, ev.Now, failure, out)
	case commitLagging:
		c.abort(env, ev.Now, sm.Failure{Code: sm.FailCancelled, Wait: sm.Wait{PD: sm.WaitLater}}, out)
	case commitAsking:
		c.abort(env, ev.Now, sm.Failure{Code: sm.FailCancelled}, out)
	case commitDeciding:
		failure := c.primary.soFar(env, ev, out)
		if c.primary.fate.kind == impossible {
			c.abort(env, ev.Now, failure, out)
			return
		}
		c.leave(failure, out)
	case commitIdle, commitSweeping, commitRollingBack, commitFinished:
	}
}

// leave answers a caller that does not wait for the decision. The locks are kept alive no longer: if it takes time,
// others may decide.
func (c *Commit) leave(f sm.Failure, out *sm.Effects) {
	c.answer(Outcome{Kind: Unknown, Failure: f}, out)
	c.heartbeat.stop()
}

func (c *Commit) onStart(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if len(c.writes.keys) == 0 {
		c.answerCommitted(0, TwoPhase, out)
		c.finish()
		return
	}
	if c.aborts {
		c.abort(env, now, sm.Failure{Code: sm.FailCancelled}, out)
		return
	}
	if f := admit(env, now, &c.terms); f.Failed() {
		c.abort(env, now, f, out)
		return
	}
	if c.terms.pipelined {
		c.goOn(env, now, out)
		return
	}
	if c.terms.pessimistic() {
		// Its locks are there already. Their life was renewed not longer than half of it ago.
		env.Enter(hopHeartbeat)
		c.heartbeat.begin(env, now, &c.terms, now.Add(-c.terms.life(env)/4), out)
		env.Leave()
	}
	if c.mayBeFast(env) || c.after > c.terms.start {
		c.prepare(env, now, out)
		return
	}
	c.lock(env, now, TwoPhase, out)
}

// mayBeFast reports whether the prewrites may commit the transaction: the program cannot check the timestamps that
// stores choose.
func (c *Commit) mayBeFast(env *sm.Env) bool {
	return c.fast && !c.check && c.writes.fastest(env) != TwoPhase
}

// prepare asks for what decides whether the transaction may be committed, before the prewrites that can commit it. One
// that must be committed after a certain timestamp waits here until the oracle has reached it, without locks.
func (c *Commit) prepare(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.state = commitPreparing
	if c.causal {
		c.checkSafePoint(env, now, out)
		c.afterPreparing(env, now, out)
		return
	}
	c.startFetch(env, now, out)
	c.afterPreparing(env, now, out)
}

func (c *Commit) afterPreparing(env *sm.Env, now ports.Instant, out *sm.Effects) {
	floor := c.terms.floor
	if !c.causal {
		failure := c.fetch.Failure().Get()
		switch {
		case failure.Failed():
			c.abort(env, now, failure, out)
			return
		case !c.fetch.Done():
			return
		}
		floor = c.fetch.TS()
	}
	if !c.safePoint.Done() {
		return
	}
	failure := c.safePoint.Failure()
	if !failure.Failed() {
		failure = admitTS(env, &c.terms, floor+1)
	}
	if failure.Failed() {
		c.abort(env, now, failure, out)
		return
	}
	if floor < c.after {
		c.lag(env, now, floor, c.after, out)
		return
	}
	mode := TwoPhase
	if c.mayBeFast(env) && c.terms.allowFast(env, now, floor) {
		mode = c.writes.fastest(env)
	}
	c.lock(env, now, mode, out)
}

// lock begins to prewrite.
func (c *Commit) lock(env *sm.Env, now ports.Instant, mode Mode, out *sm.Effects) {
	c.state = commitPrewriting
	env.Enter(hopPrewrite)
	c.prewrite.begin(env, now, &c.terms, &c.writes, mode, out)
	env.Leave()
	c.afterPrewrite(env, now, out)
}

func (c *Commit) onPrewriting(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Enter(hopPrewrite)
	c.prewrite.Step(env, ev, out)
	env.Leave()
	c.afterPrewrite(env, ev.Now, out)
}

func (c *Commit) afterPrewrite(env *sm.Env, now ports.Instant, out *sm.Effects) {
	p := &c.prewrite
	c.terms.pace = p.fan.Pace()
	switch {
	case p.failure.Failed():
		c.afterRefusal(env, now, out)
		return
	case p.Done() && len(p.setAside) > 0:
		c.afterContention(env, now, out)
		return
	case p.Done() && len(c.writes.locked) == 0:
		// Only checks, and all of them hold.
		c.answerCommitted(0, TwoPhase, out)
		c.finish()
		return
	case p.Done() && p.mode == OnePhase:
		c.committed(env, now, p.least, OnePhase, nil, out)
		return
	case p.Done() && p.mode == AsyncCommit:
		c.committed(env, now, p.least, AsyncCommit, c.writes.locked, out)
		return
	}
	if !c.answered && p.primaryLocked && c.heartbeat.state == heartbeatIdle && len(c.writes.locked) > 0 {
		env.Enter(hopHeartbeat)
		c.heartbeat.begin(env, now, &c.terms, p.primarySent, out)
		env.Leave()
	}
	if p.Done() {
		c.least = max(c.least, p.least)
		c.fetchTS(env, now, out)
	}
}

// afterRefusal ends a transaction that could not be locked. That a newer version is in the way proves that the
// prewrites have not committed it, unless garbage was collected up to its start: PD is asked for the safe point.
func (c *Commit) afterRefusal(env *sm.Env, now ports.Instant, out *sm.Effects) {
	p := &c.prewrite
	if p.fate() == maybe && p.disproof == unlessCollected {
		c.state = commitVerifying
		env.Enter(hopSafePoint)
		c.safePoint.StartAnew(env, c.terms.start, c.terms.deadline, out)
		env.Leave()
		c.afterVerifying(env, now, out)
		return
	}
	c.conclude(env, now, p.fate(), p.failure.Get(), out)
}

func (c *Commit) afterVerifying(env *sm.Env, now ports.Instant, out *sm.Effects) {
	switch f := c.safePoint.Failure(); {
	case !c.safePoint.Done():
	case f.Failed():
		f.Text = collected
		c.conclude(env, now, maybe, f, out)
	default:
		c.conclude(env, now, aborted, c.prewrite.failure.Get(), out)
	}
}

// fetchTS asks for a commit timestamp, and beside it for the safe point where the one
// that is stored does not do. Nothing may be in doubt.
func (c *Commit) fetchTS(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.state, c.wait = commitFetching, 0
	c.startFetch(env, now, out)
	c.afterFetch(env, now, out)
}

func (c *Commit) startFetch(env *sm.Env, now ports.Instant, out *sm.Effects) {
	env.Enter(hopFetch)
	c.fetch.Start(env, now, c.terms.deadline, out)
	env.Leave()
	c.checkSafePoint(env, now, out)
}

func (c *Commit) checkSafePoint(env *sm.Env, now ports.Instant, out *sm.Effects) {
	env.Enter(hopSafePoint)
	c.safePoint.Start(env, now, c.terms.start, c.terms.deadline, out)
	env.Leave()
}

func (c *Commit) onFetching(env *sm.Env, ev *ports.Event, hop uint8, out *sm.Effects) {
	env.Enter(hop)
	if hop == hopFetch {
		c.fetch.Step(env, ev, out)
	} else {
		c.safePoint.Step(env, ev, out)
	}
	env.Leave()
	switch c.state {
	case commitPreparing:
		c.afterPreparing(env, ev.Now, out)
	case commitVerifying:
		c.afterVerifying(env, ev.Now, out)
	case commitFetching:
		c.afterFetch(env, ev.Now, out)
	case commitIdle, commitPrewriting, commitLagging, commitAsking, commitDeciding, commitSweeping, commitRollingBack,
		commitFinished:
	}
}

func (c *Commit) afterFetch(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if c.fetch.Failure().Failed() || c.fetch.Done() && c.safePoint.Done() {
		c.onFetched(env, now, out)
	}
}

// onFetched goes on when both the commit timestamp and the safe point are known, or one of them will not be.
func (c *Commit) onFetched(env *sm.Env, now ports.Instant, out *sm.Effects) {
	var failure sm.Failure
	switch {
	case c.fetch.Failure().Failed():
		failure = c.fetch.Failure().Get()
	case !c.safePoint.Passed():
		failure = c.safePoint.Failure()
	default:
		failure = admitTS(env, &c.terms, c.fetch.TS())
	}
	switch {
	case failure.Failed():
		c.abort(env, now, failure, out)
	case c.fetch.TS() < c.least:
		c.lag(env, now, c.fetch.TS(), c.least, out)
	case c.check && c.answered:
		// The caller has left, and cannot allow another commit timestamp. The first one can never succeed.
		c.abort(env, now, sm.Failure{Code: sm.FailCancelled}, out)
	case c.check:
		c.state, c.allowed = commitAsking, false
		out.Answer()
	default:
		c.decide(env, now, out)
	}
}

// onAsked goes on when the caller has looked at the commit timestamp.
func (c *Commit) onAsked(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !c.allowed {
		c.abort(env, now, sm.Failure{Code: sm.FailAssertion, Text: "the commit timestamp was refused"}, out)
		return
	}
	c.decide(env, now, out)
}

// decide commits the primary.
func (c *Commit) decide(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.state = commitDeciding
	env.Enter(hopPrimary)
	c.primary.begin(env, now, &c.terms, &c.writes, c.fetch.TS(), out)
	env.Leave()
	c.afterPrimary(env, now, out)
}

// lag waits until the oracle, which is at present, has reached least. There is no sense in that when the deadline comes
// before.
func (c *Commit) lag(env *sm.Env, now ports.Instant, present, least ports.Timestamp, out *sm.Effects) {
	if now.Add(ts.Sub(least, present)) > c.terms.deadline {
		c.abort(env, now, sm.Failure{
			Code: sm.FailDeadline, Text: "the deadline comes before", Wait: sm.Wait{PD: sm.WaitLater},
		}, out)
		return
	}
	c.state = commitLagging
	tok := env.Token()
	c.wait = tok.Gen
	pause := c.pauses.Next(backoff.CommitTSLag, &env.Rand, 0)
	out.Arm(tok, backoff.Until(now, pause, c.terms.deadline), backoff.CommitTSLag.String())
}

func (c *Commit) onLagging(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if c.prewrite.state == prewriteIdle && !c.terms.pipelined {
		c.prepare(env, now, out)
		return
	}
	c.fetchTS(env, now, out)
}

func (c *Commit) onDeciding(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Enter(hopPrimary)
	c.primary.Step(env, ev, out)
	env.Leave()
	c.afterPrimary(env, ev.Now, out)
}
