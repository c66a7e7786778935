package tikv

import (
	"context"
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikv/pd/client/clients/router"
	"github.com/tikv/pd/client/opt"
	"github.com/tikvx/tikvx"

	"github.com/tikv/client-go/v2/internal/convert"
)

// ScanRegions returns the first limit regions that overlap [start, end), or all of them if limit is not positive. An
// empty end means no upper bound. The arguments and the regions' bounds are user keys. The options are ignored: the
// request always goes to PD's leader, and the regions have no buckets.
func (p *PDClient) ScanRegions(
	ctx context.Context, start, end []byte, limit int, _ ...opt.GetRegionOption,
) (regions []*router.Region, _ error) {
	ctx, release := p.client.UntilClose(ctx)
	defer release()
	for r, err := range p.admin.Regions(ctx, tikvx.KeyRange{Start: start, End: end}) {
		if err != nil {
			return nil, convert.Error(ctx, err)
		}
		regions = append(regions, pdRegion(r))
		if len(regions) == limit {
			break
		}
	}
	return regions, nil
}

// pdRegion converts a region to the type of PD's client.
func pdRegion(r tikvx.Region) *router.Region {
	region := &router.Region{Meta: &metapb.Region{
		Id: uint64(r.ID), StartKey: r.Range.Start, EndKey: r.Range.End,
		RegionEpoch: &metapb.RegionEpoch{ConfVer: r.Epoch.ConfVer, Version: r.Epoch.Version},
	}}
	for _, p := range r.Peers {
		peer := &metapb.Peer{Id: uint64(p.ID), StoreId: uint64(p.Store), Role: metapb.PeerRole(p.Role), IsWitness: p.Witness}
		region.Meta.Peers = append(region.Meta.Peers, peer)
		if p.ID == r.Leader {
			region.Leader = peer
		}
		if p.Pending {
			region.PendingPeers = append(region.PendingPeers, peer)
		}
		if slices.Contains(r.Down, p.ID) {
			region.DownPeers = append(region.DownPeers, peer)
		}
	}
	return region
}
