package txn

import (
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// afterPrimary acts on the outcome of the primary's commit, once that machine is done.
func (c *Commit) afterPrimary(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !c.primary.Done() {
		return
	}
	switch p := &c.primary; {
	case p.outcome.kind == outcomeCommitted:
		c.onCommitted(env, now, p.commitTS, TwoPhase, p.remainingKeys(), out)
	case p.outcome.kind == outcomeImpossible && p.expiredErr != nil:
		c.renewCommitTS(env, now, out)
	default:
		c.endUncommitted(env, now, p.outcome.kind, p.failure.Get(), out)
	}
}

// endUncommitted ends a transaction that is not known to be committed. It rolls back only if no attempt can succeed.
func (c *Commit) endUncommitted(env *sm.Env, now ports.Instant, kind knownOutcomeKind, f sm.Failure, out *sm.Effects) {
	if kind == outcomeMaybe || kind == outcomeCommitted {
		c.answer(Outcome{Kind: Unknown, Failure: f}, out)
		c.finish()
		return
	}
	c.abort(env, now, f, out)
}

// renewCommitTS fetches a new commit_ts after TiKV has rejected the previous one with CommitTSExpired.
func (c *Commit) renewCommitTS(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if f := checkMinCommitTS(c.primary.expiredErr, c.primary.commitTS); f.Failed() {
		c.abort(env, now, f, out)
		return
	}
	c.minCommitTS = max(c.minCommitTS, c.primary.expiredErr.MinCommitTS)
	c.fetchCommitTS(env, now, out)
}

// onCommitted reports success to the caller and starts to commit the remaining keys.
func (c *Commit) onCommitted(env *sm.Env, now ports.Instant, commitTS ports.Timestamp, mode Mode, rest [][]byte,
	out *sm.Effects) {
	c.answerCommitted(commitTS, mode, out)
	c.heartbeat.stop()
	if c.common.pipelined {
		c.commitFlushed(env, now, commitTS, out)
		return
	}
	if len(rest) == 0 {
		c.finish()
		return
	}
	c.state = commitSweeping
	env.Enter(hopFinisher)
	c.finisher.commit(env, now, &c.common, rest, commitTS, out)
	env.Leave()
	c.afterFinisher()
}

// abort reports the failure to the caller and starts the rollback. The known outcome must be impossible or aborted.
func (c *Commit) abort(env *sm.Env, now ports.Instant, f sm.Failure, out *sm.Effects) {
	c.writes.classifyAssertion(&f)
	c.answer(Outcome{Kind: Aborted, Failure: f}, out)
	c.heartbeat.stop()
	if c.common.pipelined {
		c.rollBackFlushed(env, now, out)
		return
	}
	if !c.common.pessimistic() && !c.prewrite.needsRollback() || len(c.writes.locked) == 0 {
		c.finish()
		return
	}
	c.state = commitRollingBack
	env.Enter(hopFinisher)
	c.finisher.rollback(env, now, &c.common, c.writes.locked, c.writes.primaryInLocked, out)
	env.Leave()
	c.afterFinisher()
}

func (c *Commit) onFinisher(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Enter(hopFinisher)
	c.finisher.Step(env, ev, out)
	env.Leave()
	c.afterFinisher()
}

func (c *Commit) afterFinisher() {
	if c.finisher.Done() {
		c.cleanupFailure = c.finisher.failure
		c.finish()
	}
}

// answer reports the outcome to the caller, unless one was reported already.
func (c *Commit) answer(o Outcome, out *sm.Effects) {
	if !c.answered {
		c.outcome = o
		c.publishOutcome(out)
	}
}

// answerCommitted is like answer for a successful commit. It avoids copying an Outcome.
func (c *Commit) answerCommitted(commitTS ports.Timestamp, mode Mode, out *sm.Effects) {
	if !c.answered {
		c.outcome.Kind, c.outcome.CommitTS, c.outcome.Mode = Committed, commitTS, mode
		c.publishOutcome(out)
	}
}

// publishOutcome makes the outcome final and unblocks the caller.
func (c *Commit) publishOutcome(out *sm.Effects) {
	c.answered, c.outcome.Pace = true, min(c.common.concurrency, fanout.FirstPace)
	out.Answer()
}

func (c *Commit) finish() {
	c.state = commitFinished
	c.heartbeat.stop()
}
