package pd

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// QuotaRule says how PD divides the tokens of a resource group among its clients.
type QuotaRule uint8

// The rules. All but the first follow PD: pkg/mcs/resourcemanager/server/token_buckets.go.
const (
	// QuotaEven is a simplification: the clients share one bucket, and borrow from it in equal parts.
	QuotaEven QuotaRule = iota
	// QuotaByRequests is the rule of PD up to 8.5.7: a client that has requested more tokens than others gets a smaller
	// share.
	QuotaByRequests
	// QuotaByDemand is the rule of PD 8.5.8 and of its master branch: each client gets its recent demand, up to an equal
	// share. Clients with higher demand get the rest.
	QuotaByDemand
	QuotaRules
)

// String implements [fmt.Stringer].
func (r QuotaRule) String() string {
	names := [QuotaRules]string{QuotaEven: "even", QuotaByRequests: "by requests", QuotaByDemand: "by demand"}
	return enum.Name(r, "QuotaRule", names[:])
}

// resourceManager is the state of PD's resource manager. In the simulator, resource groups are cluster-wide.
type resourceManager struct {
	groups []*resourceGroup
	// costs are nil unless an operator has configured them.
	costs  *ports.UnitCosts
	limits []*serviceLimit
}

// resourceGroup holds a resource group's settings and its token bucket.
type resourceGroup struct {
	ports.ResourceGroup
	// tokens is the balance at updatedAt. A negative balance means that future tokens were lent.
	tokens    float64
	updatedAt ports.Instant
	used      ports.Consumption
	// clients lists the clients that have recently requested tokens.
	clients []groupClient
	// granted is the sum of all tokens that clients were granted.
	granted float64
	// slotted replaces tokens and clients for all rules except QuotaEven.
	slotted slottedBucket
}

type groupClient struct {
	id          uint64
	lastRequest ports.Instant
}

const (
	// defaultGroup always exists, and has no quota unless it is given one.
	defaultGroup = "default"
	// initialTokens is the balance of a new group (defaultInitialTokens). The second request caps the balance at the burst
	// limit.
	initialTokens = 100_000
	// slotExpiry is how long an idle client keeps its share (slotExpireTimeout).
	slotExpiry = 10 * time.Minute
)

// SetResourceGroup creates a resource group or changes its settings, as an operator does. With [QuotaEven], a burst
// limit of 0 defaults to the fill rate.
func (d *Driver) SetResourceGroup(g ports.ResourceGroup) {
	if g.BurstLimit == 0 && d.config.Quotas == QuotaEven {
		g.BurstLimit = g.FillRate
	}
	if old := d.resourceGroup(g.Name); old != nil {
		old.ResourceGroup, old.tokens = g, max(old.tokens, 0)
		old.slotted.settingsChanged = true
		return
	}
	d.groups = append(d.groups, &resourceGroup{ResourceGroup: g, tokens: initialTokens, updatedAt: d.Now()})
}

// DeleteResourceGroup deletes a resource group. The default one stays.
func (d *Driver) DeleteResourceGroup(name string) {
	d.groups = slices.DeleteFunc(d.groups, func(g *resourceGroup) bool {
		return g.Name == name && name != defaultGroup
	})
}

// SetUnitCosts configures the request unit costs.
func (d *Driver) SetUnitCosts(c ports.UnitCosts) { d.costs = &c }

// UnitCosts returns the costs that were configured, nil if none were. They must not be changed.
func (d *Driver) UnitCosts() *ports.UnitCosts { return d.costs }

// Consumed returns the consumption that clients have reported for a resource group, and the tokens that they were
// granted.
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
		g := &resourceGroup{Name: name, FillRate: 1<<31 - 1, BurstLimit: -1}
		d.groups = append(d.groups, g)
		return g
	}
	return nil
}

func (d *Driver) getResourceGroup(req *ports.AdminRequest, a *ports.AdminReply) {
	g := d.resourceGroup(req.Name)
	if g == nil {
		reject(a, ports.AdminRefusedNoGroup)
		return
	}
	a.Resources, a.Costs = g.ResourceGroup, d.costs
}

func (d *Driver) acquireTokens(req *ports.AdminRequest, a *ports.AdminReply) {
	g := d.resourceGroup(req.Name)
	if g == nil {
		reject(a, ports.AdminRefusedNoGroup)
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
		a.Tokens = g.slotted.grant(d.Now(), d.config.Quotas, &quota, &req.Tokens)
	}
	if limit != nil {
		g.slotted.returned += limit.throttle(d.Now(), &a.Tokens)
	}
	g.granted += a.Tokens.Units
}

// grant gives a client the available tokens. It lends the shortfall, up to the client's share of the fill rate over one
// period (request, assignSlotTokens).
func (g *resourceGroup) grant(now ports.Instant, quota *ports.ResourceGroup, req *ports.TokenRequest) ports.TokenGrant {
	if g.granted > 0 { // the first request can use all initial tokens
		g.tokens = min(g.tokens+float64(g.FillRate*now.Sub(g.updatedAt).Seconds()), quota.BurstLimit)
	}
	g.updatedAt = now
	clients := g.updateClients(now, req)
	switch {
	case req.Units <= 0:
		return ports.TokenGrant{}
	case g.tokens >= req.Units:
		g.tokens -= req.Units
		return ports.TokenGrant{Units: req.Units}
	}
	available, debt := max(g.tokens, 0), max(-g.tokens, 0)
	rate := g.FillRate / clients
	perPeriod := float64(rate * req.Period.Seconds())
	units := available + min(req.Units-available, max(perPeriod-debt/clients, 0))
	units = max(units, min(req.Units, perPeriod/2)) // defaultReserveRatio
	g.tokens -= units
	over := req.Period
	if available > 0 && rate > 0 {
		over = min(over, time.Duration((units-available)/rate*float64(time.Second)))
	}
	return ports.TokenGrant{Units: units, Over: max(over, time.Millisecond).Truncate(time.Millisecond)}
}

// updateClients records whether the client still needs tokens, and returns the number of clients that share the bucket
// (balanceSlotTokens).
func (g *resourceGroup) updateClients(now ports.Instant, req *ports.TokenRequest) float64 {
	g.clients = slices.DeleteFunc(g.clients, func(c groupClient) bool {
		return c.id == req.Client || now.Sub(c.lastRequest) >= slotExpiry
	})
	if req.Units > 0 {
		g.clients = append(g.clients, groupClient{req.Client, now})
	}
	return float64(max(len(g.clients), 1))
}
