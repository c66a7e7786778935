package txn

import (
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// afterPrimary acts on the fate. It is the only place that does.
func (c *Commit) afterPrimary(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !c.primary.Done() {
		return
	}
	switch p := &c.primary; {
	case p.fate.kind == committed:
		c.committed(env, now, p.commitTS, TwoPhase, p.rest(), out)
	case p.fate.kind == impossible && p.push != nil:
		c.renew(env, now, out)
	default:
		c.conclude(env, now, p.fate.kind, p.failure.Get(), out)
	}
}

// conclude ends a transaction that is not known to be committed.
func (c *Commit) conclude(env *sm.Env, now ports.Instant, fate fateKind, f sm.Failure, out *sm.Effects) {
	if fate == maybe || fate == committed {
		c.answer(Outcome{Kind: Unknown, Failure: f}, out)
		c.finish()
		return
	}
	c.abort(env, now, f, out)
}

// renew tries another commit timestamp in place of one that can never succeed.
func (c *Commit) renew(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if f := admitPush(c.primary.push, c.primary.commitTS); f.Failed() {
		c.abort(env, now, f, out)
		return
	}
	c.least = max(c.least, c.primary.push.MinCommitTS)
	c.fetchTS(env, now, out)
}

// committed answers and goes on to commit the rest.
func (c *Commit) committed(env *sm.Env, now ports.Instant, commitTS ports.Timestamp, mode Mode, rest [][]byte,
	out *sm.Effects) {
	c.answerCommitted(commitTS, mode, out)
	c.heartbeat.stop()
	if c.terms.pipelined {
		c.commitFlushed(env, now, commitTS, out)
		return
	}
	if len(rest) == 0 {
		c.finish()
		return
	}
	c.state = commitSweeping
	env.Enter(hopSweep)
	c.sweep.commit(env, now, &c.terms, rest, commitTS, out)
	env.Leave()
	c.afterSweep()
}

// abort answers and goes on to roll back. The fate must be impossible or aborted.
func (c *Commit) abort(env *sm.Env, now ports.Instant, f sm.Failure, out *sm.Effects) {
	c.writes.blame(&f)
	c.answer(Outcome{Kind: Aborted, Failure: f}, out)
	c.heartbeat.stop()
	if c.terms.pipelined {
		c.rollBackFlushed(env, now, out)
		return
	}
	if !c.terms.pessimistic() && !c.prewrite.mayHold() || len(c.writes.locked) == 0 {
		c.finish()
		return
	}
	c.state = commitRollingBack
	env.Enter(hopSweep)
	c.sweep.rollback(env, now, &c.terms, c.writes.locked, c.writes.lead, out)
	env.Leave()
	c.afterSweep()
}

func (c *Commit) onSweep(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Enter(hopSweep)
	c.sweep.Step(env, ev, out)
	env.Leave()
	c.afterSweep()
}

func (c *Commit) afterSweep() {
	if c.sweep.Done() {
		c.trouble = c.sweep.failure
		c.finish()
	}
}

// answer releases the caller, unless it has gone already.
func (c *Commit) answer(o Outcome, out *sm.Effects) {
	if !c.answered {
		c.outcome = o
		c.release(out)
	}
}

// answerCommitted is answer for an outcome without a failure, which need not be copied.
func (c *Commit) answerCommitted(commitTS ports.Timestamp, mode Mode, out *sm.Effects) {
	if !c.answered {
		c.outcome.Kind, c.outcome.CommitTS, c.outcome.Mode = Committed, commitTS, mode
		c.release(out)
	}
}

// release makes the outcome final.
func (c *Commit) release(out *sm.Effects) {
	c.answered, c.outcome.Pace = true, min(c.terms.pace, fanout.FirstPace)
	out.Answer()
}

func (c *Commit) finish() {
	c.state = commitFinished
	c.heartbeat.stop()
}
