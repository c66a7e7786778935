package route

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// This file has the rules of a call's time. The client's own limits exist to detect lost messages and outages, so they
// must not fail a call at a store that is merely slow:
//
//   - The first attempt gets the timeout of its command, and leaves time for a retry.
//   - A write that is not retried has no later attempt with a longer timeout, so it gets up to two minutes at once.
//   - The store is told an execution limit within that timeout. It drops a request that has waited for longer.
//   - An attempt that has used up its timeout doubles the next one's. It also postpones a deadline that the client has
//     set itself ([Spec.GiveUpAfter]), but never the caller's.
//   - An attempt at a store that is down or hung ends with a connection error, and so extends nothing.
//
// docs/internals/design.md lists the resulting limits for each kind of request.

const (
	// minAttempt is the minimum timeout of an attempt, if the deadline permits. Ordinary requests need much less.
	minAttempt = 2 * time.Second
	// onlyAttemptTimeout is the timeout of a request that is not retried. Its real limit is the deadline, or that of
	// [Spec.limitWrite].
	onlyAttemptTimeout = 24 * time.Hour
	// The only attempt of a write takes at most writeTimeouts times the usual timeout, which makes two minutes. A lost
	// response must not hold up a caller with a distant deadline.
	writeTimeouts = 4
	// maxPostponement limits the total time of a call whose deadline is postponed, because a stuck store that responds
	// to probes cannot be told from a slow one.
	maxPostponement = 10 * time.Minute
)

// GiveUpAfter makes a call that starts at now give up after an outage of the given length, and at s.Deadline at the
// latest. At a slow store the call continues for up to ten minutes. An outage of 0 leaves s unchanged.
func (s *Spec) GiveUpAfter(now ports.Instant, outage time.Duration) {
	if outage > 0 {
		s.MaxDeadline = min(s.Deadline, now.Add(maxPostponement))
		s.Deadline = min(s.Deadline, now.Add(outage))
	}
}

// isIndivisible reports whether the request is a coprocessor plan, a call of a plug-in or an opaque request. The client
// can neither estimate their duration nor split them.
func (s *Spec) isIndivisible() bool {
	return s.Verb == ports.VerbCoprocessor || s.Verb == ports.VerbRawCoprocessor || s.Verb.Opaque()
}

// firstTimeout returns the timeout of the first attempt.
func (s *Spec) firstTimeout(env *sm.Env, now ports.Instant) time.Duration {
	timeout := env.Knobs.AttemptTimeout(s.Verb)
	if s.Once {
		timeout = onlyAttemptTimeout
	}
	if s.Timeout > 0 {
		timeout = min(timeout, s.Timeout)
	}
	if s.MaxDeadline > s.Deadline { // the attempt must be able to use up its timeout before the deadline
		timeout = min(timeout, leavingRetry(s.Deadline.Sub(now)))
	}
	return timeout
}

// limitWrite limits the timeout of a write that is not retried, before each attempt: it is still sent again after a
// rejection. Beyond the command's timeout, the caller needs the last quarter to find out whether it was applied.
func (s *Spec) limitWrite(env *sm.Env, now ports.Instant) {
	if s.Once && !s.isIndivisible() {
		longest := min(leavingRetry(s.Deadline.Sub(now)), writeTimeouts*env.Knobs.RequestTimeout)
		s.Timeout = min(s.Timeout, max(env.Knobs.AttemptTimeout(s.Verb), longest))
	}
}

// leavingRetry returns the part of the remaining time that an attempt may take if another one is to follow.
func leavingRetry(left time.Duration) time.Duration { return max(left/4*3, minAttempt) }

// Allowance returns the timeout of the next attempt. It reserves a quarter of the call's remaining time for a retry,
// because a request or response can be lost while the store serves all others. An attempt that outlasts the caller's
// deadline also reserves time for a retry, since a lost commit would leave its locks behind. For a replica read, or if
// the store may be unreachable, the timeout is short, so that another store is tried soon.
func (c *Call) Allowance(now ports.Instant) time.Duration {
	at, left := c.spec.Deadline, c.spec.Deadline.Sub(now)
	if now < c.spec.Leaves {
		left = min(left, c.spec.Leaves.Sub(now))
	}
	if !c.spec.Once {
		at = min(at, now.Add(leavingRetry(left)))
	}
	if !c.isLastChance(left) {
		at = min(at, now.Add(c.spec.Timeout))
	}
	if c.round.timeout > 0 {
		at = min(at, now.Add(c.round.timeout))
	}
	return at.Sub(now)
}

// isLastChance reports whether the next attempt of an indivisible request is its last: the time left does not suffice
// for a further attempt with twice the timeout. The last attempt ignores the timeout and gets all the remaining time.
func (c *Call) isLastChance(left time.Duration) bool {
	return left/4 < c.spec.Timeout && c.spec.isIndivisible()
}

// executionLimit returns the max_execution_duration of an attempt with the given timeout.
func (c *Call) executionLimit(env *sm.Env, timeout time.Duration) time.Duration {
	switch {
	case c.spec.Verb == ports.VerbTxnHeartBeat:
		// A heartbeat still saves its lock after the client has stopped waiting for the response.
		return max(timeout, env.Knobs.HeartbeatTTL)
	case c.spec.Verb.Proposes():
		return max(timeout*2/3, time.Millisecond) // the write must still be replicated and applied
	case c.runsPlan():
		return planExecution(timeout)
	}
	return max(timeout, time.Millisecond)
}

// planExecution returns the execution limit of a plan whose attempt has the given timeout. The limit is shorter, so
// that the store reports a heavy plan before the attempt times out.
func planExecution(timeout time.Duration) time.Duration {
	return max(timeout-timeout/10, time.Millisecond)
}

// extendTimeout applies the rule for slow stores to the attempt that ev has ended. Half of the timeout counts as used
// up, because the store gives up at its execution limit, which is shorter.
func (c *Call) extendTimeout(ev *ports.Event) {
	s := &c.spec
	reached := ev.Kind == ports.EventReply || ev.Kind == ports.EventLost && ev.Cause.Kind == ports.CauseTimeout
	if !reached || ev.Now.Sub(c.sentAt) <= s.Timeout/2 {
		return
	}
	c.slow = true
	s.Timeout *= 2
	s.Deadline = max(s.Deadline, min(s.MaxDeadline, ev.Now.Add(2*s.Timeout)))
}

// Slow reports whether an attempt since Start has used up its timeout.
func (c *Call) Slow() bool { return c.slow }

// Deadline returns the call's deadline. It is later than the spec's after a slow attempt with [Spec].MaxDeadline, or a
// wait for tokens with [Spec].Patient.
func (c *Call) Deadline() ports.Instant { return c.spec.Deadline }

// callerDeadline returns the earlier of the call's deadline and the caller's.
func (c *Call) callerDeadline() ports.Instant {
	if c.spec.Leaves > 0 {
		return min(c.spec.Deadline, c.spec.Leaves)
	}
	return c.spec.Deadline
}

// usefulUntil returns the time after which a response comes too late. A call that has outlived its caller has its own
// deadline.
func (c *Call) usefulUntil(now ports.Instant) ports.Instant {
	if now < c.spec.Leaves {
		return c.callerDeadline()
	}
	return c.spec.Deadline
}

// Outlasted checks whether the reply in ev shows that the plan in flight has exceeded its execution limit. If so it
// returns that limit, and otherwise 0. It also returns 0 if the limit was shortened because another replica can be
// tried next.
func (c *Call) Outlasted(ev *ports.Event) time.Duration {
	limit := c.header.MaxExecution
	if ev.Kind != ports.EventReply || ev.Reply == nil || c.round.timeout > 0 || ev.Now.Sub(c.sentAt) < limit-limit/10 {
		return 0
	}
	if f := ports.FaultOf(ev.Reply); f == nil || f.Kind != ports.FaultServerIsBusy || !f.Deadline {
		return 0
	}
	return limit
}

// AllowsMoreThan reports whether the deadline of a Ready call allows its plan an execution limit above limit. It is
// always true while the call tries replicas with a shortened limit.
func (c *Call) AllowsMoreThan(limit time.Duration, now ports.Instant) bool {
	return c.round.timeout > 0 || planExecution(c.Allowance(now)) > limit
}

// [ports.Replicas].AttemptTimeout limits each attempt of a read while another replica is left to try:
//
//	a replica ──timeout──▶ the next ──none left──▶ leader, without the limit ──failure──▶ rounds without the limit
//
// The application chooses the limit, and healthy stores may need longer. So the timeout is reported to no cache, and
// the read ends with attempts that have the usual timeouts.

// canSkipTarget reports whether the read goes on with another replica if the target is marked as triedAsReplica. That
// is not so on a detour, which asks a follower only for the leader's name.
func (c *Call) canSkipTarget() bool { return c.canSkip(c.target) }

func (c *Call) canSkip(i int) bool {
	return c.mode != asLeader && !c.onTiFlash() || c.hasAlternatives && i == c.leader
}

// attemptLimit returns the application's limit for an attempt at peer i, or 0 if none applies.
func (c *Call) attemptLimit(i int) time.Duration {
	if r := c.replicas(); r != nil && !c.round.unlimited && c.canSkip(i) {
		return r.AttemptTimeout
	}
	return 0
}

// hasAttemptLimit reports whether the application's limit has determined the timeout of the last attempt.
func (c *Call) hasAttemptLimit() bool {
	limit := c.attemptLimit(c.target)
	return limit > 0 && c.Allowance(c.sentAt) == limit
}

// onAttemptLimit tries the next replica after the client or the store has ended an attempt at the application's limit.
func (c *Call) onAttemptLimit(
	env *sm.Env, now ports.Instant, fault ports.FaultKind, cause ports.Cause, out *sm.Effects,
) {
	c.record(fault, cause)
	c.editState(c.target).triedAsReplica, c.round.limitReached = true, true
	c.route(env, now, out)
}
