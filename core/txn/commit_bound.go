package txn

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// latestCommitTS returns the highest commit_ts that [Params].Within allows: the last timestamp of its millisecond.
func (t *commonParams) latestCommitTS() ports.Timestamp {
	if t.within <= 0 {
		return ports.MaxTimestamp
	}
	return ts.Add(t.startTS, t.within) | (1<<ports.LogicalBits - 1)
}

// AsksBound returns the lowest commit_ts that is still possible, and true if the machine has paused for the caller to
// name the highest commit_ts that it accepts. The caller then calls [Commit.Bound] and resumes the machine. With
// [Params].Bounded the machine asks before its first prewrite, and again for each commit_ts above the last bound.
func (c *Commit) AsksBound() (ports.Timestamp, bool) {
	return c.boundAskedAt, c.state == commitAsking && c.boundAskedAt != 0
}

// Bound sets the highest commit_ts. A bound below the timestamp that [Commit.AsksBound] has returned aborts the
// transaction.
func (c *Commit) Bound(until ports.Timestamp) { c.common.validUntil = until }

// exceedsBound reports whether the caller must be asked before the transaction can commit at ts.
func (c *Commit) exceedsBound(ts ports.Timestamp) bool { return c.bounded && ts > c.common.validUntil }

// askBound pauses the machine until the caller has named a bound of at least ts. A caller that has cancelled cannot be
// asked, so the transaction is then aborted.
func (c *Commit) askBound(env *sm.Env, now ports.Instant, ts ports.Timestamp, out *sm.Effects) {
	if c.answered {
		c.abort(env, now, sm.Failure{Code: sm.FailCancelled}, out)
		return
	}
	c.state, c.boundAskedAt = commitAsking, ts
	out.Answer()
}

// onBound continues with the step that askBound has interrupted.
func (c *Commit) onBound(env *sm.Env, now ports.Instant, out *sm.Effects) {
	ts := c.boundAskedAt
	c.boundAskedAt = 0
	switch {
	case c.exceedsBound(ts):
		c.abort(env, now, sm.Failure{
			Code: sm.FailAssertion,
			Text: "the transaction is no longer valid: its commit timestamp would pass its bound; see ValidUntil",
		}, out)
	case c.beforePrewrite():
		if f := checkStart(env, now, &c.common); f.Failed() { // the caller may have taken long
			c.abort(env, now, f, out)
			return
		}
		c.chooseMode(env, now, ts-1, out)
	default:
		c.onFetched(env, now, out)
	}
}
