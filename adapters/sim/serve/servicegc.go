package serve

import (
	"context"
	"math"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/ports"
)

// serviceGC sends a request of the service safe point API, which predates GC states. Like PD, it reports a rejection as
// a gRPC status.
func (d *pdServer) serviceGC(ctx context.Context, req ports.AdminRequest) (*ports.AdminReply, error) {
	a, _, err := d.administer(ctx, req)
	if err == nil && a.Refusal != ports.AdminAccepted {
		err = status.Error(codes.Unknown, rejectionMessages[a.Refusal])
	}
	return a, err
}

// GetGCSafePoint returns the GC safe point of the cluster.
func (d *pdServer) GetGCSafePoint(
	ctx context.Context, _ *pdpb.GetGCSafePointRequest,
) (*pdpb.GetGCSafePointResponse, error) {
	a, err := d.serviceGC(ctx, ports.AdminRequest{Kind: ports.AdminGetGCSafePoint})
	if err != nil {
		return nil, err
	}
	return &pdpb.GetGCSafePointResponse{Header: d.header(), SafePoint: uint64(a.New)}, nil
}

// UpdateGCSafePoint raises the cluster's GC safe point and returns the resulting value.
func (d *pdServer) UpdateGCSafePoint(
	ctx context.Context, req *pdpb.UpdateGCSafePointRequest,
) (*pdpb.UpdateGCSafePointResponse, error) {
	a, err := d.serviceGC(ctx, ports.AdminRequest{
		Kind: ports.AdminUpdateGCSafePoint, TS: ports.Timestamp(req.GetSafePoint()),
	})
	if err != nil {
		return nil, err
	}
	return &pdpb.UpdateGCSafePointResponse{Header: d.header(), NewSafePoint: uint64(a.New)}, nil
}

// UpdateServiceGCSafePoint sets or deletes a service safe point, and returns the lowest one.
func (d *pdServer) UpdateServiceGCSafePoint(
	ctx context.Context, req *pdpb.UpdateServiceGCSafePointRequest,
) (*pdpb.UpdateServiceGCSafePointResponse, error) {
	a, err := d.serviceGC(ctx, ports.AdminRequest{
		Kind: ports.AdminUpdateService, Name: string(req.GetServiceId()), TS: ports.Timestamp(req.GetSafePoint()),
		TTL: ttlOf(req.GetTTL()),
	})
	if err != nil {
		return nil, err
	}
	return &pdpb.UpdateServiceGCSafePointResponse{
		Header: d.header(), ServiceId: []byte(a.Barrier.Name), MinSafePoint: uint64(a.Barrier.TS), TTL: math.MaxInt64,
	}, nil
}
