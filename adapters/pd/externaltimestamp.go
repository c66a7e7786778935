package pd

import (
	"context"
	"math"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/ports"
)

func (a *adminCall) externalTimestamp(ctx context.Context, reply *ports.AdminReply) error {
	r, err := a.pd.GetExternalTimestamp(ctx, &pdpb.GetExternalTimestampRequest{Header: a.header})
	if err = responseError(err, r); err != nil {
		return err
	}
	// A PD leader that has not yet loaded the timestamp from storage returns math.MaxUint64 (PD:
	// server/cluster/cluster.go: GetExternalTS).
	if r.GetTimestamp() == math.MaxUint64 {
		return status.Error(codes.Unavailable, "PD has not loaded the external timestamp yet")
	}
	reply.New = ports.Timestamp(r.GetTimestamp())
	return nil
}

// setExternalTimestamp sets PD's external timestamp. PD rejects a value equal to the current value, but this method
// treats that as success, because the response to an earlier attempt may have been lost.
func (a *adminCall) setExternalTimestamp(ctx context.Context, reply *ports.AdminReply) error {
	r, err := a.pd.SetExternalTimestamp(ctx, &pdpb.SetExternalTimestampRequest{
		Header: a.header, Timestamp: uint64(a.req.TS),
	})
	setErr := responseError(err, r)
	if setErr == nil {
		reply.New = a.req.TS
		return nil
	}
	if rejectionReason(setErr) != ports.AdminRefusedDecreasing {
		return setErr
	}
	if err := a.externalTimestamp(ctx, reply); err != nil {
		return err
	}
	switch {
	case reply.New == a.req.TS:
		reply.Found = true
		return nil
	case reply.New < a.req.TS: // PD had not loaded its timestamp when it rejected the request
		return status.Error(codes.Unavailable, "PD had not loaded the external timestamp yet")
	}
	return setErr
}
