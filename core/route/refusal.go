package route

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// maxRejectedRounds is the number of rounds in which every peer rejects the request before the call fails. The stores'
// addresses are resolved again between these rounds.
const maxRejectedRounds = 2

// onRejected handles a server that rejects the request at the transport level. The server may not be the intended
// store: for example, the store has moved and its address now belongs to another cluster. So the store cache queries
// PD, and the call continues with the other peers. The call fails if a peer that was confirmed as the leader rejects it
// again, or if all peers keep rejecting it.
func (c *Call) onRejected(env *sm.Env, now ports.Instant, cause ports.Cause, out *sm.Effects) {
	t := c.editState(c.target)
	t.rejected = true
	switch {
	case t.confirmed && c.rejectedBy == c.endpoint.Store:
		c.failPermanently(cause)
		return
	case cause.Kind == ports.CauseOtherCluster:
		c.reportStoreMismatch(out)
	default:
		c.reportStoreFailed(out)
	}
	c.rejectedBy = c.endpoint.Store
	c.route(env, now, out)
}

// allRejected reports whether every attempt of the round was rejected.
func (c *Call) allRejected() bool {
	rejected := false
	for i := range c.peerStates {
		t := &c.peerStates[i]
		if (t.attempts > 0 || t.triedAsReplica) && !t.rejected {
			return false
		}
		rejected = rejected || t.rejected
	}
	return rejected
}

// verifyAddress checks the address of a store that returned Unimplemented. The error is final only if PD confirms the
// address. The connection is kept, because it still serves other commands.
func (c *Call) verifyAddress(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.state, c.verifyingAddress = callResolving, true
	tok := c.token(env)
	out.Ask(tok, &ports.Ask{
		Kind: ports.AskStoreAgain, Store: c.endpoint.Store, Waiter: ports.Waiter{Tok: tok},
		Deadline: min(c.spec.Deadline, now.Add(env.Knobs.PDTimeout)),
	})
}

// onAddressVerified fails the call if the store's address is unchanged, and otherwise tries the new address.
func (c *Call) onAddressVerified(env *sm.Env, now ports.Instant, cause ports.Cause, out *sm.Effects) {
	c.verifyingAddress = false
	s := env.Stores.Store(c.endpoint.Store)
	switch {
	case cause.Kind != ports.CauseNone || s == nil:
	case s.Address == c.endpoint.Address:
		c.failPermanently(c.cause)
		return
	default:
		c.editState(c.target).failed = false
	}
	c.route(env, now, out)
}
