package txn

import (
	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// Params describe the transaction to commit.
type Params struct {
	StartTS ports.Timestamp
	// Began is the instant at which PD issued StartTS, or 0 if the application supplied StartTS.
	Began ports.Instant
	// View holds the writes; its memory is borrowed until the machine is Done.
	View buffer.View
	// Locks are the keys that were locked before the commit; their memory is borrowed, too.
	Locks Locks
	// Deadline bounds the time until the outcome is reported. Leaves is the caller's deadline if that is earlier, else 0.
	Deadline   ports.Instant
	Leaves     ports.Instant
	Attributes ports.Attributes
	// Fast allows one-phase and async commit. Causal skips the timestamp that these modes fetch first. The transaction is
	// then ordered after the transactions that it has read from or overwritten, but not after all earlier commits.
	Fast, Causal bool
	// CommitAfter is a timestamp that commit_ts must exceed, or 0.
	CommitAfter ports.Timestamp
	// Check lets the caller reject a commit_ts; see [Commit.Asks].
	Check bool
	// FailOnLock treats a live transaction's lock as a write conflict instead of waiting for it.
	FailOnLock bool
	// Abort rolls the transaction back instead of committing it. This removes the prewrites that a [Contention] has left.
	Abort bool
	// Pace is the initial concurrency limit: [Outcome].Pace of the client's previous commit, or 0 if there was none.
	Pace int
	// Flushed describes the locks of a pipelined transaction, and is nil for others. A [Load] has flushed all writes, so
	// View must be empty.
	Flushed *Flushed
}

// Commit is the root state machine that commits one transaction.
//
//	idle ──Start──▶ prewriting ──▶ fetching ──▶ deciding ──committed──▶ sweeping ──▶ finished
//	 │ ▲               │  ▲         ▲ │ ▲ │      │ │ └──────unknown────────────────▶ finished
//	 │ │fast           │  │ lagging─┘ │ └─┼expired │
//	 ▼ │               │  │    ▲──────┘   │        │ aborted
//	preparing ─────────┼──┘               ▼        ▼
//	    │              ├─failed, cancel▶ rolling back ─────────────────────────────▶ finished
//	    └─failed       ├─committed by the prewrites ──▶ sweeping
//	                   └─write conflict after a lost fast prewrite──▶ verifying ──▶ rolling back, or unknown
//
// With Params.Check, fetching leads to asking, where the caller accepts or rejects commit_ts.
//
// With [Locks].Blind, prewriting may lead to finished with a [Contention].
//
// A pipelined transaction, whose keys are all locked, starts in fetching.
//
// The machine finishes at once if there is nothing to write, or if it fails before any key could be locked.
//
// Fetching gets commit_ts and checks the GC safe point, because a prewrite misses a conflicting version that GC has
// removed. A fast commit does both before its prewrites, in preparing, since nothing can stop it afterwards.
//
// The caller gets the outcome on the transition to sweeping, rolling back or finished. If it cancels while the
// transaction may already be committed, it gets Unknown. See the package comment. Not safe for concurrent use.
type Commit struct {
	commitData
	prewrite  prewrite
	fetch     ts.Fetch
	safePoint gc.Check
	primary   primaryCommit
	finisher  keyFinisher
	heartbeat heartbeat
	// rangeFinisher commits or rolls back the locks of a pipelined transaction.
	rangeFinisher rangeFinisher
	// flushed is a copy of [Params].Flushed, or the zero value if that is nil.
	flushed Flushed `fp:"shared"`
}

// commitData holds the fields of a Commit other than its child machines.
type commitData struct {
	common commonParams
	writes writes
	state  commitState
	// answered is set once the caller has the outcome, which is then final.
	answered       bool
	outcome        Outcome
	cleanupFailure sm.FailureRef

	// minCommitTS is the min_commit_ts that commit_ts must reach, or 0. While PD's timestamps are below it, lagTimer and
	// lagBackoff pace the retries.
	minCommitTS ports.Timestamp
	lagTimer    uint32
	lagBackoff  backoff.Backoff

	// fast is [Params].Fast. causal is set if the prewrites need no current timestamp. commitAfter is
	// [Params].CommitAfter.
	fast, causal bool
	commitAfter  ports.Timestamp
	// checkTS is [Params].Check. allowed is set if the caller has accepted commit_ts.
	checkTS, allowed bool
	// abortOnly is [Params].Abort. contended is set if the commit has ended with a [Contention].
	abortOnly, contended bool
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

// The addresses of the child machines.
const (
	hopPrewrite = 1 + iota
	hopFetch
	hopPrimary
	hopFinisher
	hopHeartbeat
	hopSafePoint
	hopFlushed
)

// Init prepares a commit; EventStart starts it. The buffers of an earlier commit are reused.
func (c *Commit) Init(p Params) {
	if c.state != commitIdle { // an idle machine has no state to clear
		c.reset()
	}
	c.writes = collectWrites(&p.View, &p.Locks)
	c.common = commonParams{
		startTS: p.StartTS, startedAt: p.Began, deadline: p.Deadline, callerDeadline: p.Leaves, size: c.writes.size,
		attributes: p.Attributes,
		floorTS:    max(p.StartTS, p.Locks.ForUpdateTS, p.Locks.ReadTS), forUpdateTS: p.Locks.ForUpdateTS,
		lateLocks: p.Locks.Late, failOnLock: p.FailOnLock, blind: p.Locks.Blind, concurrency: p.Pace,
	}
	c.checkTS, c.abortOnly = p.Check, p.Abort
	if p.Locks.Prewritten {
		// The primary may have the min_commit_ts of the earlier commit, and a forced lock a timestamp that PD has yet
		// to issue.
		c.minCommitTS = c.common.floorTS + 1
	}
	if p.Flushed != nil {
		c.initPipelined(p.Flushed, p.CommitAfter)
		return
	}
	c.fast, c.causal, c.commitAfter = p.Fast && !p.Locks.Prewritten, p.Causal && p.CommitAfter <= p.StartTS, p.CommitAfter
	if len(c.writes.keys) > 0 {
		c.common.primary = c.writes.keys[c.writes.primary]
	}
}

// Forget drops all references to the transaction's data, but keeps buffers for the next one. The machine must be Done,
// and the next call must be Init.
func (c *Commit) Forget() {
	c.reset()
	c.prewrite.forget()
	c.finisher.forget()
}

// reset clears the state of an earlier commit and keeps its buffers. It works in place, because the machine is
// expensive to copy.
func (c *Commit) reset() {
	if c.common.pipelined { // only pipelined commits use these fields
		c.rangeFinisher, c.flushed = rangeFinisher{}, Flushed{}
	}
	c.commitData = commitData{}
	c.prewrite.reset()
	c.fetch = ts.Fetch{}
	c.safePoint = gc.Check{}
	c.primary.reset()
	c.finisher.reset()
	c.heartbeat.reset()
}

// Outcome returns the transaction's outcome. It is final once [Commit.Answered] is true.
func (c *Commit) Outcome() Outcome { return c.outcome }

// Primary returns the primary key, which is borrowed from the write buffer.
func (c *Commit) Primary() []byte { return c.common.primary }

// Locked returns the keys that the commit locks, in order. They are borrowed from the write buffer. CheckNotExists keys
// are not among them.
func (c *Commit) Locked() [][]byte { return c.writes.locked }

// Asks returns the proposed commit_ts, and true if the machine has paused for the caller to accept or reject it. The
// caller then calls [Commit.Allow] and resumes the machine. The machine asks once for each commit_ts.
func (c *Commit) Asks() (ports.Timestamp, bool) { return c.fetch.TS(), c.state == commitAsking }

// Allow accepts or rejects the commit_ts that [Commit.Asks] has returned.
func (c *Commit) Allow(ok bool) { c.allowed = ok }

// Answered reports whether the outcome was reported to the caller.
func (c *Commit) Answered() bool { return c.answered }

// Committing reports whether a request that can commit the transaction was submitted and may take effect. A caller that
// abandons the machine then must not report the transaction as aborted.
func (c *Commit) Committing() bool {
	kind := c.primary.outcome.kind
	if c.state == commitPrewriting || c.state == commitVerifying {
		kind = c.prewrite.outcome()
	}
	return kind == outcomeMaybe || kind == outcomeCommitted
}

// Trouble returns, for logs, the first failure after the outcome was reported, or nil. Secondaries that could not be
// committed or rolled back are resolved by the reads and writes that meet their locks.
func (c *Commit) Trouble() *sm.Failure { return c.cleanupFailure.OrNil() }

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
		if ev.Kind == ports.EventTimer && ev.Tok.Gen == c.lagTimer {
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
		case hopFinisher:
			c.onFinisher(env, ev, out)
		case hopFlushed:
			c.onRangeFinisher(env, ev, out)
		case hopPrewrite:
			c.prewrite.onLateReply(env, ev, out)
		}
	case commitFinished:
	}
}

// onCancel aborts the transaction before the commit point. After the commit point it reports Unknown, and the machine
// continues. In both cases the failure lists the attempts made so far.
func (c *Commit) onCancel(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if c.answered {
		return
	}
	switch c.state {
	case commitPrewriting:
		if c.prewrite.outcome() == outcomeMaybe {
			c.answerUnknown(c.prewrite.cancelFailure(env, ev, out), out)
			return
		}
		c.prewrite.cancel(env, ev, out)
		c.abort(env, ev.Now, c.prewrite.failure.Get(), out)
	case commitVerifying:
		c.answerUnknown(c.safePoint.Failure(), out)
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
		failure := c.primary.cancelFailure(env, ev, out)
		if c.primary.outcome.kind == outcomeImpossible {
			c.abort(env, ev.Now, failure, out)
			return
		}
		c.answerUnknown(failure, out)
	case commitIdle, commitSweeping, commitRollingBack, commitFinished:
	}
}

// answerUnknown reports Unknown to a caller that has cancelled, and stops the heartbeat. If the commit then takes long,
// other clients may resolve its locks.
func (c *Commit) answerUnknown(f sm.Failure, out *sm.Effects) {
	c.answer(Outcome{Kind: Unknown, Failure: f}, out)
	c.heartbeat.stop()
}

func (c *Commit) onStart(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if len(c.writes.keys) == 0 {
		c.answerCommitted(0, TwoPhase, out)
		c.finish()
		return
	}
	if c.abortOnly {
		c.abort(env, now, sm.Failure{Code: sm.FailCancelled}, out)
		return
	}
	if f := checkStart(env, now, &c.common); f.Failed() {
		c.abort(env, now, f, out)
		return
	}
	if c.common.pipelined {
		c.startPipelined(env, now, out)
		return
	}
	if c.common.pessimistic() {
		// The primary is already locked, and its last heartbeat was at most half a TTL ago.
		env.Enter(hopHeartbeat)
		c.heartbeat.begin(env, now, &c.common, now.Add(-c.common.lockTTL(env)/4), out)
		env.Leave()
	}
	if c.mayBeFast(env) || c.commitAfter > c.common.startTS {
		c.prepare(env, now, out)
		return
	}
	c.startPrewrite(env, now, TwoPhase, out)
}

// mayBeFast reports whether one-phase or async commit is possible. Params.Check rules them out, because the application
// cannot check a commit_ts that the stores choose.
func (c *Commit) mayBeFast(env *sm.Env) bool {
	return c.fast && !c.checkTS && c.writes.fastestMode(env) != TwoPhase
}

// prepare fetches a timestamp and checks the GC safe point before the prewrites of a fast commit. A transaction with
// Params.CommitAfter also waits here, before it prewrites, until PD has reached that timestamp.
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
	floor := c.common.floorTS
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
		failure = checkCommitTS(env, &c.common, floor+1)
	}
	if failure.Failed() {
		c.abort(env, now, failure, out)
		return
	}
	if floor < c.commitAfter {
		c.awaitTimestamp(env, now, floor, c.commitAfter, out)
		return
	}
	mode := TwoPhase
	if c.mayBeFast(env) && c.common.allowFastCommit(env, now, floor) {
		mode = c.writes.fastestMode(env)
	}
	c.startPrewrite(env, now, mode, out)
}

func (c *Commit) startPrewrite(env *sm.Env, now ports.Instant, mode Mode, out *sm.Effects) {
	c.state = commitPrewriting
	env.Enter(hopPrewrite)
	c.prewrite.begin(env, now, &c.common, &c.writes, mode, out)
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
	c.common.concurrency = p.fan.Pace()
	switch {
	case p.failure.Failed():
		c.afterPrewriteFailure(env, now, out)
		return
	case p.Done() && len(p.deferred) > 0:
		c.afterContention(env, now, out)
		return
	case p.Done() && len(c.writes.locked) == 0:
		// All mutations were existence checks, and they have passed.
		c.answerCommitted(0, TwoPhase, out)
		c.finish()
		return
	case p.Done() && p.mode == OnePhase:
		c.onCommitted(env, now, p.minCommitTS, OnePhase, nil, out)
		return
	case p.Done() && p.mode == AsyncCommit:
		c.onCommitted(env, now, p.minCommitTS, AsyncCommit, c.writes.locked, out)
		return
	}
	if !c.answered && p.primaryLocked && c.heartbeat.state == heartbeatIdle && len(c.writes.locked) > 0 {
		env.Enter(hopHeartbeat)
		c.heartbeat.begin(env, now, &c.common, p.primarySentAt, out)
		env.Leave()
	}
	if p.Done() {
		c.minCommitTS = max(c.minCommitTS, p.minCommitTS)
		c.fetchCommitTS(env, now, out)
	}
}

// afterPrewriteFailure ends a transaction whose prewrite has failed. In a fast commit, a write conflict proves the
// abort only if GC has not passed start_ts, so the GC safe point is fetched from PD first.
func (c *Commit) afterPrewriteFailure(env *sm.Env, now ports.Instant, out *sm.Effects) {
	p := &c.prewrite
	if p.outcome() == outcomeMaybe && p.abortProof == abortedUnlessGC {
		c.state = commitVerifying
		env.Enter(hopSafePoint)
		c.safePoint.StartAnew(env, c.common.startTS, c.common.deadline, out)
		env.Leave()
		c.afterVerifying(env, now, out)
		return
	}
	c.endUncommitted(env, now, p.outcome(), p.failure.Get(), out)
}

func (c *Commit) afterVerifying(env *sm.Env, now ports.Instant, out *sm.Effects) {
	switch f := c.safePoint.Failure(); {
	case !c.safePoint.Done():
	case f.Failed():
		f.Text = commitRecordCollected
		c.endUncommitted(env, now, outcomeMaybe, f, out)
	default:
		c.endUncommitted(env, now, outcomeAborted, c.prewrite.failure.Get(), out)
	}
}

// fetchCommitTS requests commit_ts and, if the cached GC safe point is unusable, a fresh one concurrently. It must not
// be called while an earlier attempt to commit may still be applied.
func (c *Commit) fetchCommitTS(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.state, c.lagTimer = commitFetching, 0
	c.startFetch(env, now, out)
	c.afterFetch(env, now, out)
}

func (c *Commit) startFetch(env *sm.Env, now ports.Instant, out *sm.Effects) {
	env.Enter(hopFetch)
	c.fetch.Start(env, now, c.common.deadline, out)
	env.Leave()
	c.checkSafePoint(env, now, out)
}

func (c *Commit) checkSafePoint(env *sm.Env, now ports.Instant, out *sm.Effects) {
	env.Enter(hopSafePoint)
	c.safePoint.Start(env, now, c.common.startTS, c.common.deadline, out)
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

// onFetched continues once commit_ts and the GC safe point are both known, or one of the requests has failed.
func (c *Commit) onFetched(env *sm.Env, now ports.Instant, out *sm.Effects) {
	var failure sm.Failure
	switch {
	case c.fetch.Failure().Failed():
		failure = c.fetch.Failure().Get()
	case !c.safePoint.Passed():
		failure = c.safePoint.Failure()
	default:
		failure = checkCommitTS(env, &c.common, c.fetch.TS())
	}
	switch {
	case failure.Failed():
		c.abort(env, now, failure, out)
	case c.fetch.TS() < c.minCommitTS:
		c.awaitTimestamp(env, now, c.fetch.TS(), c.minCommitTS, out)
	case c.checkTS && c.answered:
		// The caller has cancelled and cannot accept a new commit_ts. The previous one can never succeed.
		c.abort(env, now, sm.Failure{Code: sm.FailCancelled}, out)
	case c.checkTS:
		c.state, c.allowed = commitAsking, false
		out.Answer()
	default:
		c.commitPrimary(env, now, out)
	}
}

// onAsked continues after the caller has accepted or rejected commit_ts.
func (c *Commit) onAsked(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !c.allowed {
		c.abort(env, now, sm.Failure{Code: sm.FailAssertion, Text: "the commit timestamp was refused"}, out)
		return
	}
	c.commitPrimary(env, now, out)
}

// commitPrimary starts the commit of the primary, which is the commit point.
func (c *Commit) commitPrimary(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.state = commitDeciding
	env.Enter(hopPrimary)
	c.primary.begin(env, now, &c.common, &c.writes, c.fetch.TS(), out)
	env.Leave()
	c.afterPrimary(env, now, out)
}

// awaitTimestamp backs off because PD's timestamp, current, is still below target. It aborts at once if PD cannot reach
// target before the deadline.
func (c *Commit) awaitTimestamp(env *sm.Env, now ports.Instant, current, target ports.Timestamp, out *sm.Effects) {
	if now.Add(ts.Sub(target, current)) > c.common.deadline {
		c.abort(env, now, sm.Failure{
			Code: sm.FailDeadline, Text: "the deadline comes before", Wait: sm.Wait{PD: sm.WaitLater},
		}, out)
		return
	}
	c.state = commitLagging
	tok := env.Token()
	c.lagTimer = tok.Gen
	pause := c.lagBackoff.Next(backoff.CommitTSLag, &env.Rand, 0)
	out.Arm(tok, backoff.Until(now, pause, c.common.deadline), backoff.CommitTSLag.String())
}

func (c *Commit) onLagging(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if c.prewrite.state == prewriteIdle && !c.common.pipelined {
		c.prepare(env, now, out)
		return
	}
	c.fetchCommitTS(env, now, out)
}

func (c *Commit) onDeciding(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Enter(hopPrimary)
	c.primary.Step(env, ev, out)
	env.Leave()
	c.afterPrimary(env, ev.Now, out)
}
