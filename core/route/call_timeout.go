package route

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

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
