package serve

import (
	"context"

	"github.com/pingcap/kvproto/pkg/pdpb"
)

// QueryRegion responds to batches of region lookups (PD: pkg/core/region.go: QueryRegions).
func (d *pdServer) QueryRegion(stream pdpb.PD_QueryRegionServer) error {
	return respondToEach(stream, d.queryRegions)
}

// queryRegions looks up one batch. A key without a region maps to the ID 0.
func (d *pdServer) queryRegions(ctx context.Context, req *pdpb.QueryRegionRequest) (*pdpb.QueryRegionResponse, error) {
	resp := &pdpb.QueryRegionResponse{Header: d.header(), RegionsById: map[uint64]*pdpb.RegionResponse{}}
	add := func(r *pdpb.GetRegionResponse) uint64 {
		id := r.GetRegion().GetId()
		if id != 0 && resp.RegionsById[id] == nil {
			resp.RegionsById[id] = &pdpb.RegionResponse{
				Region: r.Region, Leader: r.Leader, DownPeers: r.DownPeers, PendingPeers: r.PendingPeers, Buckets: r.Buckets,
			}
		}
		return id
	}
	for _, key := range req.GetKeys() {
		r, err := d.GetRegion(ctx, &pdpb.GetRegionRequest{RegionKey: key, NeedBuckets: req.GetNeedBuckets()})
		if err != nil {
			return nil, err
		}
		resp.KeyIdMap = append(resp.KeyIdMap, add(r))
	}
	for _, key := range req.GetPrevKeys() {
		r, err := d.GetPrevRegion(ctx, &pdpb.GetRegionRequest{RegionKey: key, NeedBuckets: req.GetNeedBuckets()})
		if err != nil {
			return nil, err
		}
		resp.PrevKeyIdMap = append(resp.PrevKeyIdMap, add(r))
	}
	for _, id := range req.GetIds() {
		r, err := d.GetRegionByID(ctx, &pdpb.GetRegionByIDRequest{RegionId: id, NeedBuckets: req.GetNeedBuckets()})
		if err != nil {
			return nil, err
		}
		add(r)
	}
	return resp, nil
}
