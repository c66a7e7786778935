package pd

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"

	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

// Ask implements [ports.Placement]. Queries go to PD's leader, except as [Config.Followers] allows.
func (c *Client) Ask(query *ports.Query, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	kept := *query
	kept.Key, kept.End = slices.Clone(query.Key), slices.Clone(query.End)
	ranges := scanRanges(&kept)
	kept.Keys = nil
	c.calls.add(&unaryCall{
		deadline: deadline, tok: tok, sink: sink, followerFirst: c.calls.useFollowers && followerMayServe(query),
		invoke: func(ctx context.Context, conn *grpc.ClientConn, ev *ports.Event) error {
			p := placementCall{unaryCalls: &c.calls, pd: pdpb.NewPDClient(conn), conn: conn, query: &kept, ranges: ranges}
			return p.send(ctx, ev)
		},
	})
}

// placementCall is one query to PD about regions or stores.
type placementCall struct {
	*unaryCalls
	pd     pdpb.PDClient
	conn   *grpc.ClientConn
	query  *ports.Query
	ranges []*pdpb.KeyRange
}

// scanRanges returns the ranges of a batch scan: one for each of the query's Keys, which it copies, or else the query's
// whole range.
func scanRanges(q *ports.Query) []*pdpb.KeyRange {
	if len(q.Keys) == 0 {
		return []*pdpb.KeyRange{{StartKey: q.Key, EndKey: q.End}}
	}
	ranges := make([]*pdpb.KeyRange, len(q.Keys))
	for i, k := range q.Keys {
		next := append(slices.Clip(k), 0)
		ranges[i] = &pdpb.KeyRange{StartKey: next[:len(k)], EndKey: next}
	}
	return ranges
}

func (p *placementCall) send(ctx context.Context, ev *ports.Event) (err error) {
	var found []*pdpb.Region
	switch p.query.Kind {
	case ports.QueryRegion:
		found, err = p.getRegions(ctx, p.pd.GetRegion, p.query.Key)
	case ports.QueryRegionByEnd:
		found, err = p.regionByEnd(ctx)
	case ports.QueryRegions:
		found, err = p.scan(ctx)
	case ports.QueryRegionByID:
		found, err = p.regionByID(ctx)
	case ports.QueryStore:
		ev.Stores, err = p.store(ctx)
	case ports.QueryStores:
		ev.Stores, err = p.stores(ctx)
	}
	ev.Regions = slices.Grow(ev.Regions, len(found))
	for _, r := range found {
		if r.GetRegion() != nil {
			ev.Regions = append(ev.Regions, convertRegion(r))
			if p.query.Buckets {
				ev.Buckets = append(ev.Buckets, convertBuckets(r.GetBuckets()))
			}
		}
	}
	return err
}

// getRegion is the method GetRegion or GetPrevRegion.
type getRegion func(
	ctx context.Context, req *pdpb.GetRegionRequest, opts ...grpc.CallOption,
) (*pdpb.GetRegionResponse, error)

func (p *placementCall) getRegions(ctx context.Context, get getRegion, key []byte) ([]*pdpb.Region, error) {
	r, err := get(ctx, &pdpb.GetRegionRequest{Header: p.header, RegionKey: key, NeedBuckets: p.query.Buckets})
	return regionIn(r, err)
}

func (p *placementCall) regionByID(ctx context.Context) ([]*pdpb.Region, error) {
	return regionIn(p.pd.GetRegionByID(ctx, &pdpb.GetRegionByIDRequest{
		Header: p.header, RegionId: uint64(p.query.Region), NeedBuckets: p.query.Buckets,
	}))
}

// regionIn returns a list with the region of a response, or an empty list if it has none.
func regionIn(r *pdpb.GetRegionResponse, err error) ([]*pdpb.Region, error) {
	if err = responseError(err, r); err != nil || r.GetRegion() == nil {
		return nil, err
	}
	return []*pdpb.Region{{
		Region: r.Region, Leader: r.Leader, DownPeers: r.DownPeers, PendingPeers: r.PendingPeers, Buckets: r.Buckets,
	}}, nil
}

// regionByEnd returns the region with the keys just below the query's key. This is the region that contains the key, or
// the previous region if the key is a region's start key. An empty key means the end of the key space; PD has no
// request for the last region, so maxKey is looked up instead.
func (p *placementCall) regionByEnd(ctx context.Context) ([]*pdpb.Region, error) {
	key := p.query.Key
	if len(key) == 0 {
		return p.getRegions(ctx, p.pd.GetRegion, maxKey)
	}
	regions, err := p.getRegions(ctx, p.pd.GetRegion, key)
	if err == nil && len(regions) > 0 && bytes.Equal(regions[0].Region.StartKey, key) {
		return p.getRegions(ctx, p.pd.GetPrevRegion, key)
	}
	return regions, err
}

// maxKey is greater than every region boundary. Boundaries are user keys, which TiKV limits to a much smaller length,
// and a memcomparable key does not end in a group with the marker 0xFF.
var maxKey = []byte(strings.Repeat("\xff", 16<<10))

func (p *placementCall) scan(ctx context.Context) ([]*pdpb.Region, error) {
	if !p.noBatchScans.appliesTo(p.conn) {
		r, err := p.pd.BatchScanRegions(ctx, &pdpb.BatchScanRegionsRequest{
			Header: p.header, NeedBuckets: p.query.Buckets, Limit: int32(p.query.Limit), Ranges: p.ranges,
		})
		if !p.noBatchScans.record(p.conn, err) {
			return r.GetRegions(), responseError(err, r)
		}
	}
	//lint:ignore SA1019 the fallback for a PD without batch scans
	r, err := p.pd.ScanRegions(ctx, &pdpb.ScanRegionsRequest{
		Header: p.header, StartKey: p.query.Key, EndKey: p.query.End, Limit: int32(p.query.Limit),
	})
	return r.GetRegions(), responseError(err, r)
}

func (p *placementCall) store(ctx context.Context) ([]ports.Store, error) {
	r, err := p.pd.GetStore(ctx, &pdpb.GetStoreRequest{Header: p.header, StoreId: uint64(p.query.Store)})
	if err = responseError(err, r); err != nil {
		return nil, err
	}
	if r.GetStore().GetNodeState() == metapb.NodeState_Removed {
		return []ports.Store{{ID: p.query.Store, State: ports.StoreTombstone}}, nil
	}
	return []ports.Store{wire.Store(r.GetStore())}, nil
}

func (p *placementCall) stores(ctx context.Context) ([]ports.Store, error) {
	r, err := p.pd.GetAllStores(ctx, &pdpb.GetAllStoresRequest{Header: p.header, ExcludeTombstoneStores: true})
	if err = responseError(err, r); err != nil {
		return nil, err
	}
	list := make([]ports.Store, 0, len(r.GetStores()))
	for _, s := range r.GetStores() {
		list = append(list, wire.Store(s))
	}
	return list, nil
}

func convertRegion(r *pdpb.Region) ports.Region {
	region := wire.Region(r.GetRegion())
	region.Leader = ports.PeerID(r.GetLeader().GetId())
	for _, p := range r.GetDownPeers() {
		region.Down = append(region.Down, ports.PeerID(p.GetPeer().GetId()))
	}
	for i := range region.Peers {
		p := &region.Peers[i]
		p.Pending = slices.ContainsFunc(r.GetPendingPeers(), func(m *metapb.Peer) bool { return m.GetId() == uint64(p.ID) })
	}
	return region
}

func convertBuckets(b *metapb.Buckets) *ports.Buckets {
	keys := b.GetKeys()
	if len(keys) == 0 {
		return nil
	}
	return &ports.Buckets{Version: b.GetVersion(), Keys: keys}
}
