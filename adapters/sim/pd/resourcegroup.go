package pd

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// QuotaRule says how PD divides the tokens of a resource group among its clients.
type QuotaRule uint8

// The rules. All but the first follow PD: pkg/mcs/resourcemanager/server/token_buckets.go.
const (
	// QuotaEven is a simplification: the clients share one bucket, and borrow from it in equal parts.
	QuotaEven QuotaRule = iota
	// QuotaByRequests is the rule of PD 8.5: a client that has asked for more than others gets a smaller part.
	QuotaByRequests
	// QuotaByDemand is the rule of PD's master branch: a client gets what it has asked for lately, up to an equal
	// part, and clients that ask for more get the rest.
	QuotaByDemand
	QuotaRules
)

// resourceManager is the state of PD's service of that name. Groups belong to the whole cluster here.
type resourceManager struct {
	groups []*resourceGroup
	// costs are nil unless an operator has configured them.
	costs  *ports.UnitCosts
	limits []*serviceLimit
}

// resourceGroup is a quota with its bucket.
type resourceGroup struct {
	ports.ResourceGroup
	// tokens were left at the instant at. Below 0, future ones were granted.
	tokens float64
	at     ports.Instant
	used   ports.Consumption
	// clients have asked for tokens lately.
	clients []groupClient
	// granted is the sum of all tokens that clients were granted.
	granted float64
	// divided takes the place of tokens and clients, unless the rule is QuotaEven.
	divided dividedBucket
}

type groupClient struct {
	id    uint64
	asked ports.Instant
}

const (
	// defaultGroup always exists, and has no quota unless it is given one.
	defaultGroup = "default"
	// initialTokens are those of a new group (defaultInitialTokens). What exceeds the burst limit is lost when the
	// second request comes.
	initialTokens = 100_000
	// clientExpires is how long a client that asks for nothing keeps its part (slotExpireTimeout).
	clientExpires = 10 * time.Minute
)

// SetResourceGroup makes a resource group, or changes its settings, as an operator does. With [QuotaEven] the burst
// limit of one without is its fill rate.
func (d *Driver) SetResourceGroup(g ports.ResourceGroup) {
	if g.BurstLimit == 0 && d.config.Quotas == QuotaEven {
		g.BurstLimit = g.FillRate
	}
	if old := d.resourceGroup(g.Name); old != nil {
		old.ResourceGroup, old.tokens = g, max(old.tokens, 0)
		old.divided.changed = true
		return
	}
	d.groups = append(d.groups, &resourceGroup{ResourceGroup: g, tokens: initialTokens, at: d.Now()})
}

// DeleteResourceGroup deletes a resource group. The default one stays.
func (d *Driver) DeleteResourceGroup(name string) {
	d.groups = slices.DeleteFunc(d.groups, func(g *resourceGroup) bool {
		return g.Name == name && name != defaultGroup
	})
}

// SetUnitCosts configures what requests cost.
func (d *Driver) SetUnitCosts(c ports.UnitCosts) { d.costs = &c }

// UnitCosts returns the costs that were configured, nil if none were. They must not be changed.
func (d *Driver) UnitCosts() *ports.UnitCosts { return d.costs }

// Consumed returns what clients have reported of a resource group, and the tokens that they were granted.
func (d *Driver) Consumed(name string) (used ports.Consumption, granted float64) {
	if g := d.resourceGroup(name); g != nil {
		return g.used, g.granted
	}
	return ports.Consumption{}, 0
}

func (d *Driver) resourceGroup(name string) *resourceGroup {
	i := slices.IndexFunc(d.groups, func(g *resourceGroup) bool { return g.Name == name })
	switch {
	case i >= 0:
		return d.groups[i]
	case name == defaultGroup:
		g := &resourceGroup{ResourceGroup: ports.ResourceGroup{Name: name, FillRate: 1<<31 - 1, BurstLimit: -1}}
		d.groups = append(d.groups, g)
		return g
	}
	return nil
}

func (d *Driver) tellResourceGroup(req *ports.AdminRequest, a *ports.AdminReply) {
	g := d.resourceGroup(req.Name)
	if g == nil {
		refused(a, ports.AdminRefusedNoGroup)
		return
	}
	a.Resources, a.Costs = g.ResourceGroup, d.costs
}

func (d *Driver) acquireTokens(req *ports.AdminRequest, a *ports.AdminReply) {
	g := d.resourceGroup(req.Name)
	if g == nil {
		refused(a, ports.AdminRefusedNoGroup)
		return
	}
	g.used.Add(&req.Tokens.Used)
	quota, limit := g.ResourceGroup, d.serviceLimit(req.Keyspace)
	if limit != nil && quota.BurstLimit < 0 {
		quota.BurstLimit = limit.rate // keyspace_manager.go: invalidateBurstability
	}
	switch {
	case quota.BurstLimit < 0:
		a.Tokens = ports.TokenGrant{Units: req.Tokens.Units, Unlimited: true}
	case d.config.Quotas == QuotaEven:
		a.Tokens = g.grant(d.Now(), &quota, &req.Tokens)
	default:
		a.Tokens = g.divided.grant(d.Now(), d.config.Quotas, &quota, &req.Tokens)
	}
	if limit != nil {
		g.divided.returned += limit.cut(d.Now(), &a.Tokens)
	}
	g.granted += a.Tokens.Units
}

// grant gives a client what is there, and lends it what its part of the fill rate brings within the period (request,
// assignSlotTokens).
func (g *resourceGroup) grant(now ports.Instant, quota *ports.ResourceGroup, req *ports.TokenRequest) ports.TokenGrant {
	if g.granted > 0 { // the first request meets all initial tokens
		g.tokens = min(g.tokens+g.FillRate*now.Sub(g.at).Seconds(), quota.BurstLimit)
	}
	g.at = now
	clients := g.share(now, req)
	switch {
	case req.Units <= 0:
		return ports.TokenGrant{}
	case g.tokens >= req.Units:
		g.tokens -= req.Units
		return ports.TokenGrant{Units: req.Units}
	}
	there, debt := max(g.tokens, 0), max(-g.tokens, 0)
	rate := g.FillRate / clients
	coming := rate * req.Period.Seconds()
	units := there + min(req.Units-there, max(coming-debt/clients, 0))
	units = max(units, min(req.Units, coming/2)) // defaultReserveRatio
	g.tokens -= units
	over := req.Period
	if there > 0 && rate > 0 {
		over = min(over, time.Duration((units-there)/rate*float64(time.Second)))
	}
	return ports.TokenGrant{Units: units, Over: max(over, time.Millisecond).Truncate(time.Millisecond)}
}

// share notes that a client needs tokens, or needs none any more, and returns among how many they are divided
// (balanceSlotTokens).
func (g *resourceGroup) share(now ports.Instant, req *ports.TokenRequest) float64 {
	g.clients = slices.DeleteFunc(g.clients, func(c groupClient) bool {
		return c.id == req.Client || now.Sub(c.asked) >= clientExpires
	})
	if req.Units > 0 {
		g.clients = append(g.clients, groupClient{req.Client, now})
	}
	return float64(max(len(g.clients), 1))
}
