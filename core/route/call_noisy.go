package route

import (
	"slices"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// An overloaded store can blame resource groups, which TiKV calls noisy (tikv: components/resource_control,
// noisy_group_names). Such a group gains nothing from other replicas: their reads return to the leader as read index
// requests, and spread the overload. So a call of a blamed group follows these rules (client-go: replica_selector.go):
//
//   - A replica read goes to the leader, as an ordinary request. A stale read needs no read index, and is exempt.
//   - After ServerIsBusy, or a read's timeout, the call backs off and then prefers the leader.
//   - A stale read backs off before any retry at such a store.
//   - The call's failures and latencies are no evidence against the store or its leader, which other groups still use.

// isBlamedBy reports whether a store blames the call's resource group for its overload.
func (c *Call) isBlamedBy(env *sm.Env, now ports.Instant, id ports.StoreID) bool {
	return c.header.ResourceGroup != "" && slices.Contains(env.Stores.Store(id).Noisy(now), c.header.ResourceGroup)
}

// staysAtLeader reports whether a replica read must go to the leader, because the leader's store blames its group.
func (c *Call) staysAtLeader(env *sm.Env, now ports.Instant) bool {
	return c.isBlamedBy(env, now, c.region.Peers[c.leader].Store) && c.canTryLeader(env)
}

// isBlamed reports whether the target's store blames the call's group, which then explains a slow or rejected attempt.
// The ordinary rules apply to a leader check, and to a follower that is only asked for the leader's name.
func (c *Call) isBlamed(env *sm.Env, now ports.Instant) bool {
	return c.isBlamedBy(env, now, c.endpoint.Store) && (c.AtLeader() || c.mode != asLeader) && c.check != checkReading
}

// showsOverload reports whether a region error can result from the store's load. A read that has waited for a read
// index or a snapshot until its deadline rather shows a missing leader.
func (c *Call) showsOverload(f *ports.RegionFault) bool {
	if f.Deadline {
		return f.Kind != ports.FaultReadIndexNotReady && !c.spec.Verb.Proposes()
	}
	return f.Kind == ports.FaultServerIsBusy
}

// onBlamedError handles a region error that results from the overload of a store that blames the call's group.
func (c *Call) onBlamedError(env *sm.Env, now ports.Instant, f *ports.RegionFault, out *sm.Effects) {
	c.record(f.Kind, ports.Cause{Text: f.Text})
	c.noteMayBeApplied(f)
	c.round.answered = true
	c.backOffAsBlamed(env, now, now.Add(c.busyBackoff(env, f)), out)
}

// onBlamedTimeout handles the timeout of a read at a store that blames the call's group.
func (c *Call) onBlamedTimeout(env *sm.Env, now ports.Instant, cause ports.Cause, out *sm.Effects) {
	c.record(ports.FaultNone, cause)
	c.backOffAsBlamed(env, now, now.Add(c.backoff.Next(backoff.ServerBusy, &env.Rand, 0)), out)
}

func (c *Call) backOffAsBlamed(env *sm.Env, now, until ports.Instant, out *sm.Effects) {
	c.editState(c.target).retryAt = until
	c.preferLeader()
	c.backOffUntil(env, now, until, backoff.ServerBusy, out)
}

// delaysStaleRetry reports whether a stale read must back off before its next attempt, which goes to the given store.
func (c *Call) delaysStaleRetry(env *sm.Env, now ports.Instant, id ports.StoreID) bool {
	r := c.replicas()
	return r != nil && r.Stale && len(c.peerStates) > 0 && !c.backedOff && c.isBlamedBy(env, now, id)
}
