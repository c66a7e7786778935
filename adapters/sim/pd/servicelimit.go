package pd

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// serviceLimit bounds the tokens that all resource groups of a keyspace get together (PD master:
// pkg/mcs/resourcemanager/server/service_limit.go). Left out is that PD then divides it by the groups' priorities.
type serviceLimit struct {
	keyspace ports.KeyspaceID
	// rate tokens come in a second; tokens were left at the instant at.
	rate, tokens float64
	at           ports.Instant
}

// serviceBurst is for how long a service limit saves tokens (serviceLimiterBurstFactor).
const serviceBurst = 5 * time.Second

// SetServiceLimit limits a keyspace to so many request units in a second. 0 removes the limit.
func (d *Driver) SetServiceLimit(keyspace ports.KeyspaceID, rate float64) {
	d.limits = slices.DeleteFunc(d.limits, func(l *serviceLimit) bool { return l.keyspace == keyspace })
	if rate > 0 {
		d.limits = append(d.limits, &serviceLimit{keyspace: keyspace, rate: rate, at: d.Now()})
	}
}

// serviceLimit returns the limit of a keyspace, nil if it has none.
func (d *Driver) serviceLimit(keyspace ports.KeyspaceID) *serviceLimit {
	if i := slices.IndexFunc(d.limits, func(l *serviceLimit) bool { return l.keyspace == keyspace }); i >= 0 {
		return d.limits[i]
	}
	return nil
}

// cut reduces and slows a grant to what the limit allows, and returns the tokens that it has held back.
func (l *serviceLimit) cut(now ports.Instant, g *ports.TokenGrant) float64 {
	l.tokens, l.at = min(l.tokens+l.rate*now.Sub(l.at).Seconds(), l.rate*serviceBurst.Seconds()), now
	asked := g.Units
	g.Units = min(asked, l.tokens)
	g.Over = max(g.Over, time.Duration(g.Units/l.rate*float64(time.Second)).Round(time.Millisecond))
	l.tokens -= g.Units
	return asked - g.Units
}
