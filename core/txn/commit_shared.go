package txn

import (
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// A shared commit has the writes of several callers. If one of them writes to a region that does not respond, the
// others must be able to commit without it. So a shared commit must remain able to abort, and its abort must free their
// keys:
//
//   - It starts no async commit, which may have succeeded once a prewrite gets no response. A one-phase commit has only
//     one region, which all callers need. It still continues as an async commit if that region splits while its request
//     may have been applied.
//   - It locks its primary before the keys of other regions. No client could remove their locks while the primary's
//     region does not respond.
//   - It aborts at [Params].AbortAt, or afterwards as soon as no request can commit it.

// fastestMode returns the fastest mode in which the commit may start.
func (c *Commit) fastestMode(env *sm.Env) Mode {
	mode := c.writes.fastestMode(env)
	if mode == AsyncCommit && c.common.shared {
		return TwoPhase
	}
	return mode
}

// stepUntilOverdue is the step of a commit with [Params].AbortAt.
func (c *Commit) stepUntilOverdue(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	isStart := c.state == commitIdle && ev.Kind == ports.EventStart
	if ev.Kind == ports.EventTimer && c.abortTimer != 0 && ev.Tok.Gen == c.abortTimer {
		c.overdue, c.abortTimer = true, 0
	} else {
		c.dispatch(env, ev, out)
	}
	switch {
	case c.answered:
		c.abortTimer, c.overdue = 0, false
	case isStart:
		tok := env.Token()
		c.abortTimer = tok.Gen
		out.Arm(tok, c.abortAt, "")
	case c.overdue && !c.Committing():
		c.noteUnanswered(env)
		c.onCancel(env, &ports.Event{Kind: ports.EventCancel, Now: ev.Now}, out)
		c.overdue = false
		c.outcome.Failure.Code, c.outcome.Failure.Text = sm.FailDeadline, "aborted so that its calls can commit separately"
	}
}

// noteUnanswered records the regions of the prewrites that are in progress, or their keys if the region is not known.
func (c *Commit) noteUnanswered(env *sm.Env) {
	if c.state != commitPrewriting {
		return
	}
	busy := c.prewrite.fan.Busy()
	for i := busy.Next(0); i >= 0; i = busy.Next(i + 1) {
		w := c.prewrite.fan.Worker(i)
		r := ports.KeyRange{Start: w.Batch.Keys[0], End: key.Next(w.Batch.Keys[len(w.Batch.Keys)-1])}
		if region := w.Call.Region(); region != nil {
			r.Start, r.End = env.Codec.UserBound(nil, region.Range.Start), env.Codec.UserBound(nil, region.Range.End)
		}
		c.unanswered = append(c.unanswered, r)
	}
}

// Unanswered returns the key ranges whose prewrites were still in progress when the commit was aborted for
// [Params].AbortAt. Their bounds may be borrowed from the write buffer.
func (c *Commit) Unanswered() []ports.KeyRange { return c.unanswered }
