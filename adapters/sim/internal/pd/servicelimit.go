package pd

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// serviceLimit limits the total tokens of a keyspace's resource groups (PD master:
// pkg/mcs/resourcemanager/server/service_limit.go). Unlike PD, the simulator does not divide the limit by group
// priority.
type serviceLimit struct {
	keyspace ports.KeyspaceID
	// rate is in tokens per second. tokens is the balance at updatedAt.
	rate, tokens float64
	updatedAt    ports.Instant
}

// serviceBurst is the longest period over which a service limit accumulates tokens (serviceLimiterBurstFactor).
const serviceBurst = 5 * time.Second

// SetServiceLimit limits a keyspace to rate request units per second. A rate of 0 removes the limit.
func (d *Driver) SetServiceLimit(keyspace ports.KeyspaceID, rate float64) {
	d.limits = slices.DeleteFunc(d.limits, func(l *serviceLimit) bool { return l.keyspace == keyspace })
	if rate > 0 {
		d.limits = append(d.limits, &serviceLimit{keyspace: keyspace, rate: rate, updatedAt: d.Now()})
	}
}

// serviceLimit returns the limit of a keyspace, nil if it has none.
func (d *Driver) serviceLimit(keyspace ports.KeyspaceID) *serviceLimit {
	if i := slices.IndexFunc(d.limits, func(l *serviceLimit) bool { return l.keyspace == keyspace }); i >= 0 {
		return d.limits[i]
	}
	return nil
}

// throttle reduces and slows a grant to fit the limit. It returns the number of withheld tokens.
func (l *serviceLimit) throttle(now ports.Instant, g *ports.TokenGrant) float64 {
	l.tokens = min(l.tokens+float64(l.rate*now.Sub(l.updatedAt).Seconds()), l.rate*serviceBurst.Seconds())
	l.updatedAt = now
	requested := g.Units
	g.Units = min(requested, l.tokens)
	g.Over = max(g.Over, time.Duration(g.Units/l.rate*float64(time.Second)).Round(time.Millisecond))
	l.tokens -= g.Units
	return requested - g.Units
}
