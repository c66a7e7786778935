package txn

import (
	"math"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// CommitLimit returns the limit that [Params].Within and [Params].Expiry set together, or 0 if both are 0. The limit of
// an expiry ends with the last millisecond before it.
func CommitLimit(startTS ports.Timestamp, within time.Duration, expiry int64) time.Duration {
	if expiry == 0 {
		return within
	}
	const longest = math.MaxInt64 / int64(time.Millisecond)
	left := max(time.Duration(min(expiry-1-startTS.Physical(), longest))*time.Millisecond, time.Nanosecond)
	if within != 0 && within <= left {
		return within
	}
	return left
}

// latestCommitTS returns the highest commit_ts that [Params].Within allows: the last timestamp of its millisecond.
func (t *commonParams) latestCommitTS() ports.Timestamp {
	if t.within <= 0 {
		return ports.MaxTimestamp
	}
	return ts.Add(t.startTS, t.within) | (1<<ports.LogicalBits - 1)
}

// outlived reports whether PD has issued a timestamp above latestCommitTS, so that no new commit_ts can be in time. The
// local clock proves nothing, since PD's clock can lag or stand still.
func (t *commonParams) outlived(env *sm.Env) bool { return env.Clock.TS > t.latestCommitTS() }

// tooLate returns the failure of a transaction that cannot meet [Params].Within.
func (t *commonParams) tooLate() sm.Failure {
	return sm.Failure{
		Code: sm.FailTxnTooOld, Limit: t.within,
		Text: "it had to commit within " + t.within.String() + " of its start (CommitWithin)",
	}
}

// Outlived reports whether a transaction can no longer meet [Params].Within because PD has issued the timestamp
// current.
func Outlived(startTS ports.Timestamp, within time.Duration, current ports.Timestamp) bool {
	t := commonParams{startTS: startTS, within: within}
	return current > t.latestCommitTS()
}

// TooLate returns the failure of a transaction that has [Outlived] its limit.
func TooLate(within time.Duration) *sm.Failure {
	t := commonParams{within: within}
	f := t.tooLate()
	return &f
}

// heartbeatLimit returns the limit after which the commit sends no heartbeats, or 0. It applies only to a prewrite
// that cannot have committed. A commit_ts that PD or the stores have chosen may be in time, however slow the commit is.
func (c *Commit) heartbeatLimit() time.Duration {
	if c.state == commitPrewriting && c.prewrite.outcome() == outcomeImpossible {
		return c.common.within
	}
	return 0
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
