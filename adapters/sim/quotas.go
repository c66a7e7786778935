package sim

import (
	"github.com/tikvx/tikvx/adapters/sim/pd"
	"github.com/tikvx/tikvx/ports"
)

// QuotaRule says how PD divides the tokens of a resource group among its clients.
type QuotaRule = pd.QuotaRule

// The rules for [Config].Quotas.
const (
	// QuotaEven is a simplification: the clients share one bucket, and borrow from it in equal parts.
	QuotaEven = pd.QuotaEven
	// QuotaByRequests is the rule of PD 8.5: a client that has asked for more than others gets a smaller part.
	QuotaByRequests = pd.QuotaByRequests
	// QuotaByDemand is the rule of PD's master branch: a client gets what it has asked for lately, up to an equal
	// part, and clients that ask for more get the rest.
	QuotaByDemand = pd.QuotaByDemand
)

// SetServiceLimit limits all resource groups of a keyspace together, also those without a quota, to so many request
// units in a second, as an operator of PD's master branch does. 0 removes the limit. Clients without a keyspace are in
// [ports.NullKeyspace].
func (w *World) SetServiceLimit(keyspace ports.KeyspaceID, rate float64) {
	w.pd.SetServiceLimit(keyspace, rate)
}

// SetUnitCosts sets in PD's configuration how many request units requests cost.
func (w *World) SetUnitCosts(c ports.UnitCosts) { w.pd.SetUnitCosts(c) }

// UnitCosts returns what [World.SetUnitCosts] has set, false if it was not called.
func (w *World) UnitCosts() (ports.UnitCosts, bool) {
	if c := w.pd.UnitCosts(); c != nil {
		return *c, true
	}
	return ports.UnitCosts{}, false
}
