package serve

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/meta_storagepb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

// pdServer implements PD's gRPC service on top of the simulated PD.
type pdServer struct {
	pdpb.UnimplementedPDServer
	meta_storagepb.UnimplementedMetaStorageServer
	cluster *Cluster
	// version is the TiKV version that is reported for all stores.
	version string
}

func (d *pdServer) header() *pdpb.ResponseHeader {
	return &pdpb.ResponseHeader{ClusterId: d.cluster.id}
}

// pdMemberID is the ID of PD's only member.
const pdMemberID = 1

func (d *pdServer) member() *pdpb.Member {
	scheme := "http://"
	if d.cluster.secure {
		scheme = "https://"
	}
	return &pdpb.Member{Name: "pd", MemberId: pdMemberID, ClientUrls: []string{scheme + d.cluster.pd}}
}

// GetMembers returns a single member, which is the leader.
func (d *pdServer) GetMembers(context.Context, *pdpb.GetMembersRequest) (*pdpb.GetMembersResponse, error) {
	m := d.member()
	return &pdpb.GetMembersResponse{Header: d.header(), Members: []*pdpb.Member{m}, Leader: m, EtcdLeader: m}, nil
}

// GetClusterInfo reports that PD itself allocates timestamps.
func (d *pdServer) GetClusterInfo(
	context.Context, *pdpb.GetClusterInfoRequest,
) (*pdpb.GetClusterInfoResponse, error) {
	return &pdpb.GetClusterInfoResponse{
		Header: d.header(), ServiceModes: []pdpb.ServiceMode{pdpb.ServiceMode_PD_SVC_MODE},
	}, nil
}

// pdStream is a stream on which each request has one response.
type pdStream[Req, Resp any] interface {
	Context() context.Context
	Recv() (Req, error)
	Send(Resp) error
}

// respondToEach serves a stream. The stream ends with OK when the client closes its side.
func respondToEach[Req, Resp any](stream pdStream[Req, Resp], respond func(context.Context, Req) (Resp, error)) error {
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		resp, err := respond(stream.Context(), req)
		if err == nil {
			err = stream.Send(resp)
		}
		if err != nil {
			return err
		}
	}
}

// Tso allocates timestamps in batches.
func (d *pdServer) Tso(stream pdpb.PD_TsoServer) error { return respondToEach(stream, d.timestamps) }

func (d *pdServer) timestamps(ctx context.Context, req *pdpb.TsoRequest) (*pdpb.TsoResponse, error) {
	// Request one timestamp through a simulated client first, so that injected delays and outages apply to the batch.
	ev := make(eventChan, 1)
	d.cluster.caller.Timestamp(d.deadline(ctx), ports.Tok{}, ev)
	if _, err := awaitPD(ctx, ev); err != nil {
		return nil, err
	}
	var last ports.Timestamp
	d.cluster.Do(func(w *sim.World) { last = w.Reserve(int(req.GetCount())) })
	if last == 0 {
		return nil, status.Error(codes.InvalidArgument, "a batch of no or of too many timestamps")
	}
	return &pdpb.TsoResponse{Header: d.header(), Count: req.GetCount(), Timestamp: timestampToProto(last)}, nil
}

// GetMinTS returns a new timestamp that is not ahead of any keyspace group.
func (d *pdServer) GetMinTS(ctx context.Context, _ *pdpb.GetMinTSRequest) (*pdpb.GetMinTSResponse, error) {
	a, h, err := d.administer(ctx, ports.AdminRequest{Kind: ports.AdminMinTimestamp})
	if err != nil {
		return nil, err
	}
	return &pdpb.GetMinTSResponse{Header: h, Timestamp: timestampToProto(a.New)}, nil
}

func timestampToProto(ts ports.Timestamp) *pdpb.Timestamp {
	return &pdpb.Timestamp{Physical: ts.Physical(), Logical: ts.Logical()}
}

// lostResponseTimeout is how long a call or stream without a deadline waits for a response of the simulated PD. A real
// failure of PD also breaks the connection eventually, and some clients rely on that.
const lostResponseTimeout = 5 * time.Second

// deadline returns the deadline of the simulated request for a call.
func (d *pdServer) deadline(ctx context.Context) ports.Instant {
	if _, ok := ctx.Deadline(); ok {
		return d.cluster.deadline(ctx)
	}
	return d.cluster.caller.Now().Add(d.cluster.lostResponseTimeout)
}

// awaitPD waits for the simulated PD's response. If the response is lost, a call with a deadline blocks until that
// deadline, and any other call fails after lostResponseTimeout.
func awaitPD(ctx context.Context, a eventChan) (ports.Event, error) {
	ev, err := a.wait(ctx)
	switch _, hasDeadline := ctx.Deadline(); {
	case err != nil || ev.Kind != ports.EventRefused || ev.Cause.Kind == ports.CauseNotFound:
		return ev, err
	case ev.Cause.Kind == ports.CauseTimeout && hasDeadline:
		return ev, hangUntilDone(ctx)
	case ev.Cause.Kind == ports.CauseTimeout:
		return ev, status.Error(codes.Unavailable, "PD has stopped responding")
	}
	return ev, status.Error(codes.Unavailable, "PD has no leader")
}

func (d *pdServer) query(ctx context.Context, q ports.Query) (ports.Event, error) {
	ev := make(eventChan, 1)
	d.cluster.caller.Ask(&q, d.deadline(ctx), ports.Tok{}, ev)
	return awaitPD(ctx, ev)
}

// GetRegion finds the region that holds a key.
func (d *pdServer) GetRegion(ctx context.Context, req *pdpb.GetRegionRequest) (*pdpb.GetRegionResponse, error) {
	ev, err := d.query(ctx, ports.Query{
		Kind: ports.QueryRegion, Key: req.GetRegionKey(), Buckets: req.GetNeedBuckets(),
	})
	return d.regionResponse(regionsOf(&ev)), err
}

// GetPrevRegion returns the predecessor of the region that contains a key.
func (d *pdServer) GetPrevRegion(ctx context.Context, req *pdpb.GetRegionRequest) (*pdpb.GetRegionResponse, error) {
	ev, err := d.query(ctx, ports.Query{Kind: ports.QueryRegion, Key: req.GetRegionKey()})
	if err != nil || len(ev.Regions) == 0 || len(ev.Regions[0].Range.Start) == 0 {
		return &pdpb.GetRegionResponse{Header: d.header()}, err
	}
	ev, err = d.query(ctx, ports.Query{
		Kind: ports.QueryRegionByEnd, Key: ev.Regions[0].Range.Start, Buckets: req.GetNeedBuckets(),
	})
	return d.regionResponse(regionsOf(&ev)), err
}

// GetRegionByID finds a region by its id.
func (d *pdServer) GetRegionByID(
	ctx context.Context, req *pdpb.GetRegionByIDRequest,
) (*pdpb.GetRegionResponse, error) {
	var at ports.KeyRange
	d.cluster.Do(func(w *sim.World) { at, _ = w.ReportedRange(ports.RegionID(req.GetRegionId())) })
	ev, err := d.query(ctx, ports.Query{Kind: ports.QueryRegion, Key: at.Start, Buckets: req.GetNeedBuckets()})
	list := slices.DeleteFunc(regionsOf(&ev), func(r *pdpb.Region) bool {
		return r.Region.Id != req.GetRegionId()
	})
	return d.regionResponse(list), err
}

// regionResponse builds a response from the first region, if there is one.
func (d *pdServer) regionResponse(list []*pdpb.Region) *pdpb.GetRegionResponse {
	resp := &pdpb.GetRegionResponse{Header: d.header()}
	if len(list) > 0 {
		r := list[0]
		resp.Region, resp.Leader, resp.DownPeers, resp.Buckets = r.Region, r.Leader, r.DownPeers, r.Buckets
		resp.PendingPeers = r.PendingPeers
	}
	return resp
}

// regionsOf converts the regions in the simulated PD's response to protobuf.
func regionsOf(ev *ports.Event) []*pdpb.Region {
	var list []*pdpb.Region
	for i := range ev.Regions {
		r := regionToProto(&ev.Regions[i])
		if i < len(ev.Buckets) && ev.Buckets[i] != nil {
			b := ev.Buckets[i]
			r.Buckets = &metapb.Buckets{RegionId: r.Region.Id, Version: b.Version, Keys: b.Keys}
		}
		list = append(list, r)
	}
	return list
}

func regionToProto(r *ports.Region) *pdpb.Region {
	m := &pdpb.Region{Region: wire.RegionMeta(r)}
	if leader, ok := r.Peer(r.Leader); ok {
		m.Leader = wire.PeerMeta(leader)
	}
	for _, p := range r.Peers {
		if p.Pending {
			m.PendingPeers = append(m.PendingPeers, wire.PeerMeta(p))
		}
	}
	for _, id := range r.Down {
		if p, ok := r.Peer(id); ok {
			m.DownPeers = append(m.DownPeers, &pdpb.PeerStats{Peer: wire.PeerMeta(p)})
		}
	}
	return m
}

// scan returns consecutive regions. A limit of 0 means no limit.
func (d *pdServer) scan(ctx context.Context, q ports.Query) ([]*pdpb.Region, error) {
	q.Kind = ports.QueryRegions
	if q.Limit <= 0 {
		q.Limit = math.MaxInt32
	}
	ev, err := d.query(ctx, q)
	return regionsOf(&ev), err
}

// ScanRegions finds the regions of one range.
func (d *pdServer) ScanRegions(
	ctx context.Context, req *pdpb.ScanRegionsRequest,
) (*pdpb.ScanRegionsResponse, error) {
	list, err := d.scan(ctx, ports.Query{Key: req.GetStartKey(), End: req.GetEndKey(), Limit: int(req.GetLimit())})
	resp := &pdpb.ScanRegionsResponse{Header: d.header(), Regions: list}
	for _, r := range list {
		resp.RegionMetas, resp.Leaders = append(resp.RegionMetas, r.Region), append(resp.Leaders, r.Leader)
	}
	return resp, err
}

// BatchScanRegions returns the regions of several ranges. A region that two ranges share appears once.
func (d *pdServer) BatchScanRegions(
	ctx context.Context, req *pdpb.BatchScanRegionsRequest,
) (*pdpb.BatchScanRegionsResponse, error) {
	resp := &pdpb.BatchScanRegionsResponse{Header: d.header()}
	for _, r := range req.GetRanges() {
		limit := int(req.GetLimit())
		if limit > 0 {
			if limit -= len(resp.Regions); limit == 0 {
				break
			}
		}
		list, err := d.scan(ctx, ports.Query{
			Key: r.GetStartKey(), End: r.GetEndKey(), Limit: limit, Buckets: req.GetNeedBuckets(),
		})
		if err != nil {
			return nil, err
		}
		if n := len(resp.Regions); n > 0 && len(list) > 0 &&
			list[0].GetRegion().GetId() == resp.Regions[n-1].GetRegion().GetId() {
			list = list[1:]
		}
		resp.Regions = append(resp.Regions, list...)
	}
	return resp, nil
}

// GetStore returns a store. Its address is always that of its gRPC server, even if the simulated store has moved.
func (d *pdServer) GetStore(ctx context.Context, req *pdpb.GetStoreRequest) (*pdpb.GetStoreResponse, error) {
	ev, err := d.query(ctx, ports.Query{Kind: ports.QueryStore, Store: ports.StoreID(req.GetStoreId())})
	resp := &pdpb.GetStoreResponse{Header: d.header()}
	if len(ev.Stores) == 0 {
		resp.Header.Error = &pdpb.Error{
			Type: pdpb.ErrorType_UNKNOWN, Message: fmt.Sprintf("invalid store ID %d, not found", req.GetStoreId()),
		}
		return resp, err
	}
	resp.Store = d.storeMeta(ev.Stores[0])
	a, _, err := d.administer(ctx, ports.AdminRequest{Kind: ports.AdminStoreSpace, Store: ev.Stores[0].ID})
	if err != nil {
		return nil, err
	}
	resp.Store.LastHeartbeat = a.Heartbeat.Time().UnixNano()
	resp.Stats = &pdpb.StoreStats{
		StoreId: req.GetStoreId(), Capacity: a.Space.Capacity, UsedSize: a.Space.Used, Available: a.Space.Available,
	}
	return resp, nil
}

// storeMeta converts a store to protobuf, with the configured version. One port serves gRPC and the status API.
func (d *pdServer) storeMeta(s ports.Store) *metapb.Store {
	s.Address, s.StatusAddress = d.cluster.Store(s.ID), d.cluster.Store(s.ID)
	if d.version != "" || len(ports.MissingFeatures(&s)) == 0 {
		s.Version = d.version
	}
	return wire.StoreMeta(&s)
}

// GetAllStores lists the stores.
func (d *pdServer) GetAllStores(
	ctx context.Context, req *pdpb.GetAllStoresRequest,
) (*pdpb.GetAllStoresResponse, error) {
	ev, err := d.query(ctx, ports.Query{Kind: ports.QueryStores})
	resp := &pdpb.GetAllStoresResponse{Header: d.header()}
	for _, s := range ev.Stores {
		if s.State != ports.StoreTombstone || !req.GetExcludeTombstoneStores() {
			resp.Stores = append(resp.Stores, d.storeMeta(s))
		}
	}
	return resp, err
}
