package route

import (
	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// pays reports whether the call has to wait for tokens of its resource group. It does so once, before its first
// attempt: what comes later is paid afterwards, so that a write that may have been applied never fails for a quota. A
// commit follows prewrites that have paid, and has locks that others wait for.
func (c *Call) pays(env *sm.Env) bool {
	a := &c.spec.Attributes
	return a.ResourceGroup != "" && !a.Unlimited && !c.spec.Paid && c.attempts == 0 && c.paid == 0 && !c.background() &&
		c.spec.Verb != ports.VerbCommit && limit.Limits(env, a.ResourceGroup)
}

// leastClaim is claimed for a request that costs nothing before it is sent: it still waits for the debts of others.
const leastClaim = 1e-6

// pay claims the tokens for the first attempt.
func (c *Call) pay(env *sm.Env, out *sm.Effects) {
	known := limit.CostsOf(env).Known(c.spec.Verb, c.spec.Bytes, len(c.region.Peers))
	c.state, c.paid = callPaying, max(known.Units(), leastClaim)
	tok, deadline := c.token(env), c.leaves()
	if c.spec.Patient != 0 {
		deadline = ports.Never
	}
	out.Await(tok, &ports.Ask{
		Kind: ports.AskValue, Waiter: ports.Waiter{Tok: tok}, Deadline: deadline,
		Value: &limit.Claim{Group: c.spec.Attributes.ResourceGroup, Units: c.paid},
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
		c.refused(ev.Cause)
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

// Deadline returns the instant at which the call gives up. It is later than that of the spec if the call has waited
// for tokens with [Spec].Patient.
func (c *Call) Deadline() ports.Instant { return c.spec.Deadline }

// spend reports what an attempt has cost, less what was paid before.
func (c *Call) spend(env *sm.Env, s limit.Spent, out *sm.Effects) {
	env.Units += s.Used.Units()
	s.Group, s.Paid, c.paid = c.spec.Attributes.ResourceGroup, c.paid, 0
	learn(ports.Fact{Kind: ports.FactValue, Value: &s}, out)
}

// spendOnRequest reports what is known of the cost of a request before it is sent, and puts into the header what the
// store has to know of the group.
func (c *Call) spendOnRequest(env *sm.Env, req ports.Request, out *sm.Effects) {
	if h := &c.header; h.ResourceGroup != "" {
		h.GroupPriority, h.Penalty = limit.Scheduling(env, h.ResourceGroup, c.to.Store)
	}
	used := limit.CostsOf(env).Known(c.spec.Verb, limit.SizeOf(req), len(c.region.Peers))
	c.spend(env, limit.Spent{Used: used, Store: c.to.Store, Penalty: c.header.Penalty}, out)
}

// spendOnReply reports the cost that a reply shows.
func (c *Call) spendOnReply(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	used := limit.CostsOf(env).Answered(c.spec.Verb, ev.Reply, expense(ev.Lease))
	c.spend(env, limit.Spent{Used: used, Store: c.to.Store}, out)
}

// expense returns what the network knows of the cost of a reply.
func expense(l ports.Lease) ports.Expense {
	if m, ok := l.(ports.Metered); ok {
		return m.Expense()
	}
	return ports.Expense{}
}
