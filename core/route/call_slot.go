package route

import (
	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// With a store limit, a call waits for a slot of the target's store before each attempt. It becomes Ready only when it
// has the slot. So the wait is not part of the attempt: nothing has been sent, the parent builds and checks the request
// afterwards, and the waiting time is no evidence against the store.

// needsSlot reports whether the call must wait for a slot of the target's store.
func (c *Call) needsSlot(env *sm.Env) bool {
	return env.Knobs.StoreLimit > 0 && limit.NeedsSlot(c.spec.Verb) && !c.spec.Background && !env.HasSlot(c.endpoint.Store)
}

// KeepsSlot reports whether a Ready call can send in this step. A slot is valid only in the step that made the call
// Ready, so that a parent that holds a request back does not delay other calls. In a later step the call waits for a
// slot again, and then is Ready once more. [Call.Send] checks this itself and then sends nothing; a parent calls
// KeepsSlot first if it cannot build the same request twice.
func (c *Call) KeepsSlot(env *sm.Env, now ports.Instant, out *sm.Effects) bool {
	if !c.needsSlot(env) {
		return true
	}
	c.claimSlot(env, now, out)
	return false
}

// Queued reports whether the call waits for a slot.
func (c *Call) Queued() bool { return c.state == callQueued }

// claimSlot waits for a slot. A read that another replica can serve waits only as long as its attempt could take.
func (c *Call) claimSlot(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.state = callQueued
	tok, deadline := c.token(env), c.spec.Deadline
	if c.canSkipTarget() {
		deadline = min(deadline, now.Add(c.round.timeout))
	}
	out.Ask(tok, &ports.Ask{
		Kind: ports.AskValue, Store: c.endpoint.Store, Waiter: ports.Waiter{Tok: tok}, Deadline: deadline,
		Value: &limit.SlotClaim{Priority: c.spec.Attributes.Priority},
	})
}

func (c *Call) onQueued(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch {
	case ev.Kind != ports.EventTell:
		return
	case ev.Cause.Kind != ports.CauseNone:
		if c.canSkipTarget() {
			c.editState(c.target).triedAsReplica = true
		}
	default:
		env.GrantSlot(c.endpoint.Store)
		if ev.Now < c.spec.Deadline && c.targetIsCurrent(env, ev.Now) {
			c.state, c.waitGen = callReady, 0 // a new choice could fall on another replica at random, and wait again there
			return
		}
	}
	c.route(env, ev.Now, out)
	if c.state == callFinished {
		c.returnTokens(env, out)
	}
}

// targetIsCurrent reports whether the caches still have the region entry and the store that the target was picked from.
func (c *Call) targetIsCurrent(env *sm.Env, now ports.Instant) bool {
	s := env.Stores.Store(c.endpoint.Store)
	return c.storeStatus(s) == reachable && s.FailEpoch == c.failEpoch && s.Address == c.endpoint.Address &&
		c.proxyFor(s) == c.header.Via && c.newestEntry(c.find(env, c.encodeKey(env), now)) == c.region
}

// returnTokens gives the resource group's tokens back if the call has acquired them and sent nothing.
func (c *Call) returnTokens(env *sm.Env, out *sm.Effects) {
	if c.prepaid > 0 {
		c.spend(env, limit.Spent{}, out)
	}
}
