package serve

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/ports"
)

// rejectionMessages holds PD's error messages. Most start with PD's error code (PD: pkg/errs/errno.go), by which
// clients distinguish them.
var rejectionMessages = [...]string{
	ports.AdminRefusedOther:      "[PD:scatter:ErrEmptyRegion]empty region",
	ports.AdminRefusedArgument:   "[PD:common:ErrInvalidArgument]invalid argument",
	ports.AdminRefusedReserved:   "[PD:gc:ErrReservedGCBarrierID]the barrier ID is reserved",
	ports.AdminRefusedDecreasing: "[PD:gc:ErrDecreasingTxnSafePoint]trying to update a safe point to a smaller value",
	ports.AdminRefusedBeyondTxn:  "[PD:gc:ErrGCSafePointExceedsTxnSafePoint]the value exceeds the txn safe point",
	ports.AdminRefusedBehindTxn:  "[PD:gc:ErrGCBarrierTSBehindTxnSafePoint]the ts is behind the txn safe point",
	ports.AdminRefusedSharedGC:   "[PD:gc:ErrGCOnInvalidKeyspace]keyspace level GC is not enabled",
	ports.AdminRefusedNoKeyspace: "[PD:keyspace:ErrKeyspaceNotFound]keyspace does not exist",
	ports.AdminRefusedNoRegion:   "[PD:region:ErrRegionNotFound]region not found",

	ports.AdminRefusedKeyspaceExists: "[PD:keyspace:ErrKeyspaceExists]keyspace already exists",
	ports.AdminRefusedKeyspaceState:  "cannot change the state of the keyspace",
	ports.AdminRefusedNoGroup:        "[PD:resourcemanager:ErrGroupNotExists]the resource group does not exist",
	ports.AdminRefusedFuture:         "the external timestamp should not be larger than global ts",

	ports.AdminRefusedNoEtcd:   "etcd is not accessible",
	ports.AdminRefusedGCStates: "GC states have been written",

	ports.AdminRefusedBelowFloor: "[PD:gc:ErrGlobalGCBarrierTSUnsafe]cannot guarantee global GC protection",
}

// administer sends an admin request to the simulated PD. It reports a rejection in the response header.
func (d *pdServer) administer(
	ctx context.Context, req ports.AdminRequest,
) (*ports.AdminReply, *pdpb.ResponseHeader, error) {
	ev := make(eventChan, 1)
	d.cluster.caller.Administer(&req, d.deadline(ctx), ports.Tok{}, ev)
	got, err := awaitPD(ctx, ev)
	if got.Cause.Kind == ports.CauseUnimplemented {
		err = status.Error(codes.Unimplemented, "unknown method")
	}
	if err != nil {
		return nil, nil, err
	}
	h := d.header()
	if why := got.Admin.Refusal; why != ports.AdminAccepted {
		h.Error = &pdpb.Error{Type: pdpb.ErrorType_UNKNOWN, Message: rejectionMessages[why]}
		if why == ports.AdminRefusedNoKeyspace {
			h.Error.Type = pdpb.ErrorType_ENTRY_NOT_FOUND
		}
		if why == ports.AdminRefusedBelowFloor {
			h.Error.Message += fmt.Sprintf(" at timestamp %d (minimum accepted timestamp %d)", req.TS, got.Admin.New)
		}
	}
	return got.Admin, h, nil
}

// keyspaceOf returns a request's keyspace, or the null keyspace if it has no scope (PD: server/gc_service.go:
// getKeyspaceID).
func keyspaceOf(scope *pdpb.KeyspaceScope) ports.KeyspaceID {
	if scope == nil {
		return ports.NullKeyspace
	}
	return ports.KeyspaceID(scope.GetKeyspaceId())
}

// ttlOf converts a TTL in seconds to a Duration, clamped to the range from 0 to [ports.Forever].
func ttlOf(seconds int64) time.Duration {
	switch {
	case seconds < 0:
		return 0
	case seconds > int64(ports.Forever/time.Second):
		return ports.Forever
	}
	return time.Duration(seconds) * time.Second
}

func secondsOf(ttl time.Duration) int64 {
	if ttl == ports.Forever {
		return math.MaxInt64
	}
	return int64(ttl / time.Second)
}

func barrierInfo(b *ports.Barrier) *pdpb.GCBarrierInfo {
	return &pdpb.GCBarrierInfo{BarrierId: b.Name, BarrierTs: uint64(b.TS), TtlSeconds: secondsOf(b.TTL)}
}

func globalBarrierInfo(b *ports.Barrier) *pdpb.GlobalGCBarrierInfo {
	return &pdpb.GlobalGCBarrierInfo{BarrierId: b.Name, BarrierTs: uint64(b.TS), TtlSeconds: secondsOf(b.TTL)}
}

// GetGCState returns a keyspace's safe points and GC barriers.
func (d *pdServer) GetGCState(ctx context.Context, req *pdpb.GetGCStateRequest) (*pdpb.GetGCStateResponse, error) {
	a, h, err := d.administer(ctx, ports.AdminRequest{
		Kind: ports.AdminGCState, Keyspace: keyspaceOf(req.GetKeyspaceScope()), Barriers: !req.GetExcludeGcBarriers(),
	})
	if err != nil {
		return nil, err
	}
	state := &pdpb.GCState{
		KeyspaceScope: &pdpb.KeyspaceScope{
			Keyspace: &pdpb.KeyspaceScope_KeyspaceId{KeyspaceId: uint32(a.GC.Keyspace)},
		},
		IsKeyspaceLevelGc: a.GC.Keyspace != ports.NullKeyspace,
		TxnSafePoint:      uint64(a.GC.TxnSafePoint), GcSafePoint: uint64(a.GC.GCSafePoint),
	}
	for i := range a.GC.Barriers {
		state.GcBarriers = append(state.GcBarriers, barrierInfo(&a.GC.Barriers[i]))
	}
	return &pdpb.GetGCStateResponse{Header: h, GcState: state}, nil
}

// GetAllKeyspacesGCStates returns the null keyspace's GC state and the global GC barriers.
func (d *pdServer) GetAllKeyspacesGCStates(
	ctx context.Context, req *pdpb.GetAllKeyspacesGCStatesRequest,
) (*pdpb.GetAllKeyspacesGCStatesResponse, error) {
	state, err := d.GetGCState(ctx, &pdpb.GetGCStateRequest{ExcludeGcBarriers: req.GetExcludeGcBarriers()})
	if err != nil {
		return nil, err
	}
	r := &pdpb.GetAllKeyspacesGCStatesResponse{Header: state.GetHeader(), GcStates: []*pdpb.GCState{state.GetGcState()}}
	if req.GetExcludeGlobalGcBarriers() {
		return r, nil
	}
	a, _, err := d.administer(ctx, ports.AdminRequest{
		Kind: ports.AdminGCState, Keyspace: ports.NullKeyspace, Barriers: true,
	})
	if err != nil {
		return nil, err
	}
	for i := range a.GC.Global {
		r.GlobalGcBarriers = append(r.GlobalGcBarriers, globalBarrierInfo(&a.GC.Global[i]))
	}
	return r, nil
}

// AdvanceTxnSafePoint advances a txn safe point, up to the lowest GC barrier.
func (d *pdServer) AdvanceTxnSafePoint(
	ctx context.Context, req *pdpb.AdvanceTxnSafePointRequest,
) (*pdpb.AdvanceTxnSafePointResponse, error) {
	a, h, err := d.administer(ctx, ports.AdminRequest{
		Kind: ports.AdminAdvanceTxnSafePoint, Keyspace: keyspaceOf(req.GetKeyspaceScope()),
		TS: ports.Timestamp(req.GetTarget()),
	})
	if err != nil {
		return nil, err
	}
	return &pdpb.AdvanceTxnSafePointResponse{
		Header: h, OldTxnSafePoint: uint64(a.Old), NewTxnSafePoint: uint64(a.New), BlockerDescription: a.Blocker,
	}, nil
}

// AdvanceGCSafePoint advances a GC safe point.
func (d *pdServer) AdvanceGCSafePoint(
	ctx context.Context, req *pdpb.AdvanceGCSafePointRequest,
) (*pdpb.AdvanceGCSafePointResponse, error) {
	a, h, err := d.administer(ctx, ports.AdminRequest{
		Kind: ports.AdminAdvanceGCSafePoint, Keyspace: keyspaceOf(req.GetKeyspaceScope()),
		TS: ports.Timestamp(req.GetTarget()),
	})
	if err != nil {
		return nil, err
	}
	return &pdpb.AdvanceGCSafePointResponse{
		Header: h, OldGcSafePoint: uint64(a.Old), NewGcSafePoint: uint64(a.New),
	}, nil
}

// SetGCBarrier creates or replaces a GC barrier.
func (d *pdServer) SetGCBarrier(
	ctx context.Context, req *pdpb.SetGCBarrierRequest,
) (*pdpb.SetGCBarrierResponse, error) {
	a, h, err := d.administer(ctx, ports.AdminRequest{
		Kind: ports.AdminSetBarrier, Keyspace: keyspaceOf(req.GetKeyspaceScope()), Name: req.GetBarrierId(),
		TS: ports.Timestamp(req.GetBarrierTs()), TTL: ttlOf(req.GetTtlSeconds()),
	})
	if err != nil {
		return nil, err
	}
	r := &pdpb.SetGCBarrierResponse{Header: h}
	if a.Found {
		r.NewBarrierInfo = barrierInfo(&a.Barrier)
	}
	return r, nil
}

// DeleteGCBarrier deletes a GC barrier.
func (d *pdServer) DeleteGCBarrier(
	ctx context.Context, req *pdpb.DeleteGCBarrierRequest,
) (*pdpb.DeleteGCBarrierResponse, error) {
	a, h, err := d.administer(ctx, ports.AdminRequest{
		Kind: ports.AdminDeleteBarrier, Keyspace: keyspaceOf(req.GetKeyspaceScope()), Name: req.GetBarrierId(),
	})
	if err != nil {
		return nil, err
	}
	r := &pdpb.DeleteGCBarrierResponse{Header: h}
	if a.Found {
		r.DeletedBarrierInfo = barrierInfo(&a.Barrier)
	}
	return r, nil
}

// SetGlobalGCBarrier creates or replaces a global GC barrier.
func (d *pdServer) SetGlobalGCBarrier(
	ctx context.Context, req *pdpb.SetGlobalGCBarrierRequest,
) (*pdpb.SetGlobalGCBarrierResponse, error) {
	a, h, err := d.administer(ctx, ports.AdminRequest{
		Kind: ports.AdminSetGlobalBarrier, Name: req.GetBarrierId(), TS: ports.Timestamp(req.GetBarrierTs()),
		TTL: ttlOf(req.GetTtlSeconds()),
	})
	if err != nil {
		return nil, err
	}
	r := &pdpb.SetGlobalGCBarrierResponse{Header: h}
	if a.Found {
		r.NewBarrierInfo = globalBarrierInfo(&a.Barrier)
	}
	return r, nil
}

// DeleteGlobalGCBarrier deletes a global GC barrier.
func (d *pdServer) DeleteGlobalGCBarrier(
	ctx context.Context, req *pdpb.DeleteGlobalGCBarrierRequest,
) (*pdpb.DeleteGlobalGCBarrierResponse, error) {
	a, h, err := d.administer(ctx, ports.AdminRequest{Kind: ports.AdminDeleteGlobalBarrier, Name: req.GetBarrierId()})
	if err != nil {
		return nil, err
	}
	r := &pdpb.DeleteGlobalGCBarrierResponse{Header: h}
	if a.Found {
		r.DeletedBarrierInfo = globalBarrierInfo(&a.Barrier)
	}
	return r, nil
}

// ScatterRegion starts to scatter regions across the stores (PD: server/grpc_service.go: ScatterRegion).
func (d *pdServer) ScatterRegion(
	ctx context.Context, req *pdpb.ScatterRegionRequest,
) (*pdpb.ScatterRegionResponse, error) {
	adminReq := ports.AdminRequest{Kind: ports.AdminScatter, Group: req.GetGroup()}
	for _, id := range req.GetRegionsId() {
		adminReq.Regions = append(adminReq.Regions, ports.RegionID(id))
	}
	//lint:ignore SA1019 older clients name a single region
	if id := req.GetRegionId(); id != 0 && len(adminReq.Regions) == 0 {
		adminReq.Regions = []ports.RegionID{ports.RegionID(id)}
	}
	a, _, err := d.administer(ctx, adminReq)
	switch {
	case err != nil:
		return nil, err
	case a.Refusal != ports.AdminAccepted:
		return nil, status.Error(codes.Unknown, rejectionMessages[a.Refusal])
	}
	r := &pdpb.ScatterRegionResponse{Header: d.header()}
	for _, id := range a.Failed {
		r.FailedRegionsId = append(r.FailedRegionsId, uint64(id))
	}
	r.FinishedPercentage = uint64(100 - 100*len(a.Failed)/len(adminReq.Regions))
	return r, nil
}

// GetOperator returns the operator of a region.
func (d *pdServer) GetOperator(ctx context.Context, req *pdpb.GetOperatorRequest) (*pdpb.GetOperatorResponse, error) {
	id := ports.RegionID(req.GetRegionId())
	a, h, err := d.administer(ctx, ports.AdminRequest{Kind: ports.AdminScattering, Region: id})
	switch {
	case err != nil:
		return nil, err
	case !a.Scattering:
		h.Error = &pdpb.Error{Type: pdpb.ErrorType_REGION_NOT_FOUND, Message: "Not Found"}
		return &pdpb.GetOperatorResponse{Header: h}, nil
	}
	return &pdpb.GetOperatorResponse{
		Header: h, RegionId: req.GetRegionId(), Desc: []byte("scatter-region"), Status: pdpb.OperatorStatus_RUNNING,
	}, nil
}
