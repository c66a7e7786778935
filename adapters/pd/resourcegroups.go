package pd

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/meta_storagepb"
	manager "github.com/pingcap/kvproto/pkg/resource_manager"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

func (a *adminCall) groupKeyspace() *manager.KeyspaceIDValue {
	return &manager.KeyspaceIDValue{
		Keyspace: &manager.KeyspaceIDValue_Value{Value: uint32(a.req.Keyspace)},
	}
}

// resourceGroup reads a resource group's settings and the request unit costs.
func (a *adminCall) resourceGroup(ctx context.Context, reply *ports.AdminReply) error {
	r, err := manager.NewResourceManagerClient(a.conn).GetResourceGroup(
		ctx, &manager.GetResourceGroupRequest{ResourceGroupName: a.req.Name, KeyspaceId: a.groupKeyspace()},
	)
	if err = resourceError(err, r.GetError()); err != nil {
		return err
	}
	settings := r.GetGroup().GetRUSettings().GetRU().GetSettings()
	if settings == nil {
		return status.Error(codes.Unknown, "[PD:resourcemanager]the resource group has no quota in request units")
	}
	reply.Resources = ports.ResourceGroup{
		Name: r.GetGroup().GetName(), FillRate: float64(settings.GetFillRate()),
		BurstLimit: float64(settings.GetBurstLimit()), Priority: r.GetGroup().GetPriority(),
	}
	if settings.GetBurstLimit() == burstModerated {
		reply.Resources.BurstLimit = reply.Resources.FillRate + moderatedExtraBurst
	}
	reply.Costs = a.unitCosts(ctx)
	return nil
}

// unitCosts reads the request unit costs from PD's etcd. It returns nil on failure, because the group can be used
// without them.
func (a *adminCall) unitCosts(ctx context.Context) *ports.UnitCosts {
	ctx, cancel := context.WithTimeout(ctx, costsTimeout)
	defer cancel()
	r, err := meta_storagepb.NewMetaStorageClient(a.conn).Get(ctx, &meta_storagepb.GetRequest{
		Header: &meta_storagepb.RequestHeader{ClusterId: a.header.GetClusterId()}, Key: []byte(wire.UnitCostsKey),
	})
	if err != nil || len(r.GetKvs()) == 0 {
		return nil
	}
	return wire.ParseUnitCosts(r.GetKvs()[0].GetValue())
}

// costsTimeout limits the etcd read, which can be slow even when the resource manager responds quickly from memory.
const costsTimeout = time.Second

// Negative burst limits select a burst mode (PD: pkg/mcs/resourcemanager/server/token_buckets.go). In moderated mode
// the limit is the fill rate plus moderatedExtraBurst.
const (
	burstUnlimited      = -1
	burstModerated      = -2
	moderatedExtraBurst = 10_000
)

// resourceError returns err if it is not nil, and otherwise the error in the response. The resource manager's responses
// do not have PD's common header.
func resourceError(err error, respErr *manager.Error) error {
	if err == nil && respErr != nil {
		return status.Error(codes.Unknown, "[PD:resourcemanager]"+respErr.GetMessage())
	}
	return err
}

// acquireTokens sends one token request on a new stream. The stream is not kept, because a client only requests tokens
// every few seconds.
//
// The stream is closed and read to its end, unless ctx ends first. If it were cancelled, PD would close the connection
// over which it relays all clients' streams to a separate resource manager (PD:
// server/resource_group_proxy_service.go).
func (a *adminCall) acquireTokens(ctx context.Context, reply *ports.AdminReply) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := manager.NewResourceManagerClient(a.conn).AcquireTokenBuckets(ctx)
	if err != nil {
		return err
	}
	if err := stream.Send(a.tokenRequest()); err != nil {
		_, err = stream.Recv() // Recv returns the reason why Send failed
		return err
	}
	_ = stream.CloseSend() // Recv returns any failure
	r, err := stream.Recv()
	if err == nil {
		_, _ = stream.Recv() // the response is valid however the stream ends
	}
	if err = resourceError(err, r.GetError()); err != nil {
		return err
	}
	if len(r.GetResponses()) == 0 { // PD omits unknown resource groups
		reply.Refusal = ports.AdminRefusedNoGroup
		return nil
	}
	for _, granted := range r.GetResponses()[0].GetGrantedRUTokens() {
		reply.Tokens.Units += granted.GetGrantedTokens().GetTokens()
		reply.Tokens.Over = max(reply.Tokens.Over, time.Duration(granted.GetTrickleTimeMs())*time.Millisecond)
		burst := granted.GetGrantedTokens().GetSettings().GetBurstLimit()
		reply.Tokens.Unlimited = reply.Tokens.Unlimited || burst == burstUnlimited
	}
	return nil
}

func (a *adminCall) tokenRequest() *manager.TokenBucketsRequest {
	t := &a.req.Tokens
	units := &manager.RequestUnitItem{Type: manager.RequestUnitType_RU, Value: t.Units}
	items := &manager.TokenBucketRequest_RequestRU{RequestRU: []*manager.RequestUnitItem{units}}
	return &manager.TokenBucketsRequest{
		TargetRequestPeriodMs: uint64(t.Period.Milliseconds()), ClientUniqueId: t.Client,
		Requests: []*manager.TokenBucketRequest{{
			ResourceGroupName: a.req.Name, KeyspaceId: a.groupKeyspace(),
			Request: &manager.TokenBucketRequest_RuItems{RuItems: items},
			ConsumptionSinceLastRequest: &manager.Consumption{
				RRU: t.Used.ReadUnits, WRU: t.Used.WriteUnits,
				ReadBytes: float64(t.Used.ReadBytes), WriteBytes: float64(t.Used.WriteBytes),
				TotalCpuTimeMs: float64(t.Used.CPU) / float64(time.Millisecond),
				KvReadRpcCount: float64(t.Used.Reads), KvWriteRpcCount: float64(t.Used.Writes),
			},
		}},
	}
}
