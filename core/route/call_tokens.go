package route

import (
	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// needsTokens reports whether the call must wait for tokens of its resource group. A call waits only before its first
// attempt. Retries are charged afterwards, so that a write that may have been applied never fails because of a quota. A
// commit never waits: its prewrites have paid, and other transactions wait for its locks.
func (c *Call) needsTokens(env *sm.Env) bool {
	a := &c.spec.Attributes
	return a.ResourceGroup != "" && !a.Unlimited && !c.spec.Paid && c.attempts == 0 && c.prepaid == 0 && !c.background() &&
		c.spec.Verb != ports.VerbCommit && limit.Limits(env, a.ResourceGroup)
}

// minClaim is claimed for a request with no up-front cost, so that it still waits until the group's debt is paid.
const minClaim = 1e-6

// acquireTokens claims the tokens for the first attempt.
func (c *Call) acquireTokens(env *sm.Env, out *sm.Effects) {
	known := limit.CostsOf(env).Known(c.spec.Verb, c.spec.Bytes, len(c.region.Peers))
	c.state, c.prepaid = callPaying, max(known.Units(), minClaim)
	tok, deadline := c.token(env), c.callerDeadline()
	if c.spec.Patient != 0 {
		deadline = ports.Never
	}
	out.Await(tok, &ports.Ask{
		Kind: ports.AskValue, Waiter: ports.Waiter{Tok: tok}, Deadline: deadline,
		Value: &limit.Claim{Group: c.spec.Attributes.ResourceGroup, Units: c.prepaid},
	}, "tokens")
}

func (c *Call) onPaying(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind != ports.EventTell {
		return
	}
	switch why := ev.Cause.Kind; {
	case why == ports.CauseTimeout:
		c.fail(sm.FailThrottled)
	case why == ports.CauseNotFound:
		c.failPermanently(ev.Cause)
	default:
		if c.spec.Patient != 0 {
			c.spec.Deadline = c.spec.Deadline.Add(ev.Now.Sub(c.spec.Patient))
		}
		c.route(env, ev.Now, out) // the region may have changed
		if c.state == callFinished {
			c.spend(env, limit.Spent{}, out) // returns the tokens
		}
	}
}

// Paying reports whether the call waits for tokens of its resource group.
func (c *Call) Paying() bool { return c.state == callPaying }

// spend reports an attempt's cost to the resource group, together with the prepaid tokens.
func (c *Call) spend(env *sm.Env, s limit.Spent, out *sm.Effects) {
	env.Units += s.Used.Units()
	s.Group, s.Paid, c.prepaid = c.spec.Attributes.ResourceGroup, c.prepaid, 0
	reportFact(ports.Fact{Kind: ports.FactValue, Value: &s}, out)
}

// spendOnRequest reports a request's up-front cost, and sets the group's priority and penalty in the header.
func (c *Call) spendOnRequest(env *sm.Env, req ports.Request, out *sm.Effects) {
	if h := &c.header; h.ResourceGroup != "" {
		h.GroupPriority, h.Penalty = limit.Scheduling(env, h.ResourceGroup, c.endpoint.Store)
	}
	used := limit.CostsOf(env).Known(c.spec.Verb, limit.SizeOf(req), len(c.region.Peers))
	c.spend(env, limit.Spent{Used: used, Store: c.endpoint.Store, Penalty: c.header.Penalty}, out)
}

// spendOnReply reports the part of the cost that depends on the reply.
func (c *Call) spendOnReply(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	used := limit.CostsOf(env).Answered(c.spec.Verb, ev.Reply, expense(ev.Lease))
	c.spend(env, limit.Spent{Used: used, Store: c.endpoint.Store}, out)
}

// Charge reports the cost of a further reply of the call's stream to the resource group.
func (c *Call) Charge(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if c.spec.Attributes.ResourceGroup != "" {
		c.spendOnReply(env, ev, out)
	}
}

// expense returns the execution details that the network has recorded for a reply, if any.
func expense(l ports.Lease) ports.Expense {
	if m, ok := l.(ports.Metered); ok {
		return m.Expense()
	}
	return ports.Expense{}
}
