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

// Claim asks for a resource group's tokens before a request is sent. It is answered when the tokens are available. It
// fails immediately with [ports.CauseTimeout] if they will not be available before the deadline, and with
// [ports.CauseNotFound] if PD has no such group. A claim is dropped when its operation ends ([sm.Departure]).
type Claim struct {
	Group string
	Units float64
}

// Spent is the fact that reports a request's consumption. Paid is the units claimed in advance; any excess over Used is
// returned to the group. Store is the store that got the request, or 0, and Penalty is the penalty that the request
// carried.
type Spent struct {
	Group   string
	Used    ports.Consumption
	Paid    float64
	Store   ports.StoreID
	Penalty ports.Penalty
}

// View is the state of the resource groups that requests read. The zero value, which the model checker uses, limits no
// group.
type View struct {
	enabled bool
	costs   *ports.UnitCosts
	groups  []groupView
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
	return v.enabled && !v.group(group).free
}

// Scheduling returns the group priority and the penalty that a request carries to a store. The store schedules the
// request by these two values. The priority must be sent because stores know it only for groups outside a keyspace.
func Scheduling(env *sm.Env, group string, store ports.StoreID) (priority uint32, penalty ports.Penalty) {
	v := sm.ViewOf[View](env)
	g := v.group(group)
	if i := slices.IndexFunc(g.penalties, func(p storePenalty) bool { return p.store == store }); i >= 0 {
		penalty = g.penalties[i].perRequest
	}
	return g.priority, penalty
}

// Groups is the hosted machine that manages the tokens of all resource groups that a client uses. The zero value is
// ready to use. Not safe for concurrent use; its views are values.
type Groups struct {
	// client identifies this client to PD.
	client uint64
	groups []group
	// costs are the prices from PD's configuration, or nil until they are known. They are never modified.
	costs *ports.UnitCosts `fp:"shared"`
	// published means that the view is up to date.
	published bool
	// releasing means that closer is waiting for the final token requests, which give up the client's shares.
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
	view := View{enabled: true, costs: g.costs}
	for i := range g.groups {
		p := &g.groups[i]
		view.groups = append(view.groups, groupView{
			name: p.name, free: p.state == groupUnlimited, priority: p.quota.Priority,
			penalties: slices.Clone(p.penalties.stores),
		})
	}
	sm.SetView(v, view)
	return true
}

// Done implements [sm.Machine]: the table never ends.
func (g *Groups) Done() bool { return false }

// forgetTime is how long an unused group is kept.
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
			if state := p.state; p.handleEvent(ev) {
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
	if g.releasing && !slices.ContainsFunc(g.groups, func(p group) bool { return p.request != 0 }) {
		out.Tell(g.closer, ports.Cause{})
		g.releasing = false
	}
}

func (g *Groups) onAsk(env *sm.Env, now ports.Instant, ask *ports.Ask, out *sm.Effects) {
	switch v := ask.Value.(type) {
	case *Claim:
		p := g.findOrCreate(now, v.Group)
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
		p := g.findOrCreate(now, v.Group)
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
	g.groups = slices.DeleteFunc(g.groups, func(p group) bool { return p.idle() && now >= p.lastUsed.Add(forgetTime) })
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

// findOrCreate returns the named group, creating it if necessary, and marks it as used.
func (g *Groups) findOrCreate(now ports.Instant, name string) *group {
	i := slices.IndexFunc(g.groups, func(p group) bool { return p.name == name })
	if i < 0 {
		i = len(g.groups)
		g.groups = append(g.groups, group{name: name, refilledAt: now, requestedAt: now.Add(-Period)})
		g.published = false
	}
	g.groups[i].lastUsed = now
	return &g.groups[i]
}

// update serves a group's claims, sends any PD request that is due, and arms the timer.
func (g *Groups) update(env *sm.Env, now ports.Instant, p *group, out *sm.Effects) {
	p.serve(now, out)
	p.sendRequest(env, now, g.client, out)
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
	h.Bool(g.costs != nil)
	if g.costs != nil {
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
