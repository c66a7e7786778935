package limit

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Claim is a question for tokens of a group, before a request is sent. The answer comes when they are there. It is
// [ports.CauseTimeout], at once, if they will not be there before the deadline, and [ports.CauseNotFound] if PD knows
// no such group. It is dropped when its operation ends ([sm.Departure]).
type Claim struct {
	Group string
	Units float64
}

// Spent is the fact that requests of a group have used something. Paid units were claimed before; those that exceed the
// use go back to the group. Store is where it was used, 0 if nowhere, and Penalty what the request has told it.
type Spent struct {
	Group   string
	Used    ports.Consumption
	Paid    float64
	Store   ports.StoreID
	Penalty ports.Penalty
}

// View is what requests have to know of their groups. The zero value, as in an exhaustive search, limits none.
type View struct {
	on     bool
	costs  *ports.UnitCosts
	groups []groupView
}

type groupView struct {
	name      string
	free      bool
	priority  uint32
	penalties []storePenalty
}

func (v *View) group(name string) groupView {
	if i := slices.IndexFunc(v.groups, func(g groupView) bool { return g.name == name }); i >= 0 {
		return v.groups[i]
	}
	return groupView{}
}

// Limits reports whether requests of a group need tokens.
func Limits(env *sm.Env, group string) bool {
	v := sm.ViewOf[View](env)
	return v.on && !v.group(group).free
}

// Scheduling returns what a request of a group tells a store, which schedules it by that. Stores know the priorities
// of groups without a keyspace only.
func Scheduling(env *sm.Env, group string, store ports.StoreID) (priority uint32, penalty ports.Penalty) {
	v := sm.ViewOf[View](env)
	g := v.group(group)
	if i := slices.IndexFunc(g.penalties, func(p storePenalty) bool { return p.store == store }); i >= 0 {
		penalty = g.penalties[i].each
	}
	return g.priority, penalty
}

// Groups is the hosted machine that keeps the tokens of all resource groups that a client uses. The zero value is
// ready. Not safe for concurrent use; its views are values.
type Groups struct {
	// client distinguishes this client for PD.
	client uint64
	groups []group
	// costs are those of PD's configuration, nil until it has told them. Immutable.
	costs *ports.UnitCosts `fp:"shared"`
	// published: the view is up to date.
	published bool
	// releasing: closer waits until PD knows that the client needs no more tokens.
	releasing bool
	closer    ports.Waiter
}

// Learns implements [sm.Table].
func (g *Groups) Learns(_ *sm.Env, _ ports.Instant, fact *ports.Fact) bool {
	switch fact.Value.(type) {
	case *Spent, *sm.Departure:
		return true
	}
	return false
}

// Answers implements [sm.Table].
func (g *Groups) Answers(ask *ports.Ask) bool {
	switch ask.Value.(type) {
	case *Claim, *release:
		return true
	}
	return false
}

// Publish implements [sm.Table].
func (g *Groups) Publish(v *sm.Views) bool {
	if g.published {
		return false
	}
	g.published = true
	view := View{on: true, costs: g.costs}
	for i := range g.groups {
		p := &g.groups[i]
		view.groups = append(view.groups, groupView{
			name: p.name, free: p.state == groupFree, priority: p.quota.Priority,
			penalties: slices.Clone(p.penalties.stores),
		})
	}
	sm.SetView(v, view)
	return true
}

// Done implements [sm.Machine]: the table never ends.
func (g *Groups) Done() bool { return false }

// forgetTime is how long a group is kept that nothing uses.
const forgetTime = 10 * time.Minute

// Step implements [sm.Machine].
func (g *Groups) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("limit.Groups", "running", ev.Kind)
	switch ev.Kind {
	case ports.EventStart:
		g.client = env.Rand.Uint64()
	case ports.EventAsk:
		g.onAsk(env, ev.Now, ev.Ask, out)
	case ports.EventLearn:
		g.onFact(env, ev.Now, ev.Fact, out)
	case ports.EventSweep:
		g.onSweep(env, ev.Now, out)
	case ports.EventTimer, ports.EventPlaced, ports.EventRefused:
		for i := range g.groups {
			p := &g.groups[i]
			if state := p.state; p.awaits(ev) {
				g.published = g.published && state == p.state
				g.update(env, ev.Now, p, out)
			}
		}
		if a := ev.Admin; a != nil && a.Resources.Name != "" {
			g.costs, g.published = cmp.Or(a.Costs, g.costs), false
		}
	case ports.EventReply, ports.EventLost, ports.EventUnsent, ports.EventTimestamp, ports.EventProbed,
		ports.EventCancel, ports.EventTell:
	}
	if g.releasing && !slices.ContainsFunc(g.groups, func(p group) bool { return p.question != 0 }) {
		out.Tell(g.closer, ports.Cause{})
		g.releasing = false
	}
}

func (g *Groups) onAsk(env *sm.Env, now ports.Instant, ask *ports.Ask, out *sm.Effects) {
	switch v := ask.Value.(type) {
	case *Claim:
		p := g.find(now, v.Group)
		p.claim(now, claim{ask.Waiter, v.Units, ask.Deadline})
		g.update(env, now, p, out)
	case *release:
		g.releasing, g.closer = true, ask.Waiter
		for i := range g.groups {
			g.groups[i].closed = true
			g.update(env, now, &g.groups[i], out)
		}
	}
}

func (g *Groups) onFact(env *sm.Env, now ports.Instant, fact *ports.Fact, out *sm.Effects) {
	switch v := fact.Value.(type) {
	case *Spent:
		p := g.find(now, v.Group)
		p.spend(now, v)
		if p.penalties.spend(now, v) {
			g.published = false
		}
		g.update(env, now, p, out)
	case *sm.Departure:
		for i := range g.groups {
			if p := &g.groups[i]; p.withdraw(v.Op) {
				g.update(env, now, p, out)
			}
		}
	}
}

func (g *Groups) onSweep(env *sm.Env, now ports.Instant, out *sm.Effects) {
	n := len(g.groups)
	g.groups = slices.DeleteFunc(g.groups, func(p group) bool { return p.idle() && now >= p.last.Add(forgetTime) })
	g.published = g.published && len(g.groups) == n
	for i := range g.groups {
		p := &g.groups[i]
		p.measure()
		if p.penalties.divide(now) {
			g.published = false
		}
		g.update(env, now, p, out)
	}
}

// find returns a group, which is new if nothing has used it.
func (g *Groups) find(now ports.Instant, name string) *group {
	i := slices.IndexFunc(g.groups, func(p group) bool { return p.name == name })
	if i < 0 {
		i = len(g.groups)
		g.groups = append(g.groups, group{name: name, at: now, asked: now.Add(-Period)})
		g.published = false
	}
	g.groups[i].last = now
	return &g.groups[i]
}

// update serves the claims of a group, and asks PD if that is due.
func (g *Groups) update(env *sm.Env, now ports.Instant, p *group, out *sm.Effects) {
	p.serve(now, out)
	p.ask(env, now, g.client, out)
	p.arm(env, now, out)
}

// CloneInto implements [sm.Cloneable].
func (g *Groups) CloneInto(dst *Groups) {
	groups := slices.Clone(g.groups)
	for i := range groups {
		groups[i].queue = slices.Clone(groups[i].queue)
		groups[i].penalties.stores = slices.Clone(groups[i].penalties.stores)
	}
	*dst = *g
	dst.groups = groups
}

// Fingerprint implements [sm.Machine].
func (g *Groups) Fingerprint(h *sm.Hash) {
	h.Uint(g.client)
	h.Int(len(g.groups))
	for i := range g.groups {
		g.groups[i].fingerprint(h)
	}
	if h.Bool(g.costs != nil); g.costs != nil {
		for _, f := range [...]float64{g.costs.Read, g.costs.ReadByte, g.costs.ReadCPU, g.costs.Write, g.costs.WriteByte} {
			h.Uint(math.Float64bits(f))
		}
	}
	h.Bool(g.releasing)
	h.Waiter(g.closer)
	h.Bool(g.published)
}

// String implements [sm.Machine].
func (g *Groups) String() string { return fmt.Sprintf("limit.Groups: %d", len(g.groups)) }
