package serve

import (
	"context"
	"math"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/ports"
)

// serviceGC makes one of the calls that came before GC states. PD reports their errors as the status of the call.
func (d *driver) serviceGC(ctx context.Context, req ports.AdminRequest) (*ports.AdminReply, error) {
	a, _, err := d.administer(ctx, req)
	if err == nil && a.Refusal != ports.AdminAccepted {
		err = status.Error(codes.Unknown, refusals[a.Refusal])
	}
	return a, err
}

// GetGCSafePoint returns the GC safe point of the cluster.
func (d *driver) GetGCSafePoint(
	ctx context.Context, _ *pdpb.GetGCSafePointRequest,
) (*pdpb.GetGCSafePointResponse, error) {
	a, err := d.serviceGC(ctx, ports.AdminRequest{Kind: ports.AdminGetGCSafePoint})
	if err != nil {
		return nil, err
	}
	return &pdpb.GetGCSafePointResponse{Header: header(), SafePoint: uint64(a.New)}, nil
}

// UpdateGCSafePoint raises the GC safe point of the cluster, and returns where it is.
func (d *driver) UpdateGCSafePoint(
	ctx context.Context, req *pdpb.UpdateGCSafePointRequest,
) (*pdpb.UpdateGCSafePointResponse, error) {
	a, err := d.serviceGC(ctx, ports.AdminRequest{
		Kind: ports.AdminUpdateGCSafePoint, TS: ports.Timestamp(req.GetSafePoint()),
	})
	if err != nil {
		return nil, err
	}
	return &pdpb.UpdateGCSafePointResponse{Header: header(), NewSafePoint: uint64(a.New)}, nil
}

// UpdateServiceGCSafePoint sets or deletes a service safe point, and returns the lowest one.
func (d *driver) UpdateServiceGCSafePoint(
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
		Header: header(), ServiceId: []byte(a.Barrier.Name), MinSafePoint: uint64(a.Barrier.TS), TTL: math.MaxInt64,
	}, nil
}
