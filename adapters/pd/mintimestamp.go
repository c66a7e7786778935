package pd

import (
	"context"
	"errors"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/ports"
)

// minTimestamp requests the smallest current timestamp of all keyspace groups. PD reports a group without a serving
// allocator in the response header, and PD 8.5 returns zero without an error if its own allocator fails (PD:
// server/grpc_service.go: GetMinTS). Both are transient, so neither is a rejection.
func (a *adminCall) minTimestamp(ctx context.Context, reply *ports.AdminReply) error {
	r, err := a.pd.GetMinTS(ctx, &pdpb.GetMinTSRequest{Header: a.header})
	var header headerError
	switch err, ts := responseError(err, r), r.GetTimestamp(); {
	case errors.As(err, &header):
		return status.Error(codes.Unavailable, header.Error())
	case err != nil:
		return err
	case ts.GetPhysical() <= 0 || ts.GetLogical() < 0 || ts.GetLogical() >= 1<<ports.LogicalBits:
		return status.Error(codes.Unavailable, "no timestamp was allocated")
	default:
		reply.New = ports.ComposeTimestamp(ts.GetPhysical(), ts.GetLogical())
		return nil
	}
}
