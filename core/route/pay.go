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

// pay claims the tokens for the first attempt.
func (c *Call) pay(env *sm.Env, out *sm.Effects) {
	c.state = callPaying
	known := limit.Known(c.spec.Verb, c.spec.Bytes, len(c.region.Peers))
	tok := c.token(env)
	out.Await(tok, &ports.Ask{
		Kind: ports.AskValue, Waiter: ports.Waiter{Tok: tok}, Deadline: c.leaves(),
		Value: &limit.Claim{Group: c.spec.Attributes.ResourceGroup, Units: known.Units()},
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
		known := limit.Known(c.spec.Verb, c.spec.Bytes, len(c.region.Peers))
		c.paid = known.Units()
		c.route(env, ev.Now, out) // the region may have changed
	}
}

// spend reports what an attempt has cost, less what was paid before. Tokens that were got for a call that is not sent
// are lost.
func (c *Call) spend(env *sm.Env, used ports.Consumption, out *sm.Effects) {
	env.Units += used.Units()
	learn(ports.Fact{Kind: ports.FactValue, Value: &limit.Spent{
		Group: c.spec.Attributes.ResourceGroup, Used: used, Paid: c.paid,
	}}, out)
	c.paid = 0
}

// spendOnRequest reports what is known of the cost of a request before it is sent.
func (c *Call) spendOnRequest(env *sm.Env, req ports.Request, out *sm.Effects) {
	c.spend(env, limit.Known(c.spec.Verb, limit.SizeOf(req), len(c.region.Peers)), out)
}

// spendOnReply reports the cost that a reply shows.
func (c *Call) spendOnReply(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	c.spend(env, limit.Answered(c.spec.Verb, ev.Reply, expense(ev.Lease)), out)
}

// expense returns what the network knows of the cost of a reply.
func expense(l ports.Lease) ports.Expense {
	if m, ok := l.(ports.Metered); ok {
		return m.Expense()
	}
	return ports.Expense{}
}
