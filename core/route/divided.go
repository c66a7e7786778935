package route

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Divided reports to the region cache that the region which served the call was split into the given regions, which
// come from the reply and are in key order. It returns copies that the caller may keep. The call must be Finished with
// a reply.
func (c *Call) Divided(into []ports.Region, out *sm.Effects) []ports.Region {
	regions := make([]ports.Region, len(into))
	for i := range into {
		regions[i] = cloneRegion(&into[i])
	}
	reportFact(ports.Fact{
		Kind: ports.FactEpoch, Region: c.region.RegionVersion, Key: c.region.Range.Start, Regions: regions,
		Store: c.endpoint.Store,
	}, out)
	return regions
}
