package serve

import (
	"context"

	"github.com/pingcap/kvproto/pkg/pdpb"

	"github.com/tikvx/tikvx/ports"
)

// GetExternalTimestamp returns the external timestamp, 0 if it was never set.
func (d *pdServer) GetExternalTimestamp(
	ctx context.Context, _ *pdpb.GetExternalTimestampRequest,
) (*pdpb.GetExternalTimestampResponse, error) {
	a, h, err := d.administer(ctx, ports.AdminRequest{Kind: ports.AdminExternalTimestamp})
	if err != nil {
		return nil, err
	}
	return &pdpb.GetExternalTimestampResponse{Header: h, Timestamp: uint64(a.New)}, nil
}

// SetExternalTimestamp raises the external timestamp. Like PD, it also rejects the current value (server/server.go:
// SetExternalTS).
func (d *pdServer) SetExternalTimestamp(
	ctx context.Context, req *pdpb.SetExternalTimestampRequest,
) (*pdpb.SetExternalTimestampResponse, error) {
	a, h, err := d.administer(ctx, ports.AdminRequest{
		Kind: ports.AdminSetExternalTimestamp, TS: ports.Timestamp(req.GetTimestamp()),
	})
	switch {
	case err != nil:
		return nil, err
	case a.Found || a.Refusal == ports.AdminRefusedDecreasing:
		h.Error = &pdpb.Error{Message: "the external timestamp should be larger than current external timestamp"}
	}
	if h.Error != nil {
		h.Error.Type = pdpb.ErrorType_INVALID_VALUE
	}
	return &pdpb.SetExternalTimestampResponse{Header: h}, nil
}
