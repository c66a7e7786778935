package pd

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/meta_storagepb"
	manager "github.com/pingcap/kvproto/pkg/resource_manager"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/wire"
	"github.com/tikvx/tikvx/ports"
)

func (a *admin) groupKeyspace() *manager.KeyspaceIDValue {
	return &manager.KeyspaceIDValue{
		Keyspace: &manager.KeyspaceIDValue_Value{Value: uint32(a.req.Keyspace)},
	}
}

// resourceGroup reads a resource group, and what requests cost.
func (a *admin) resourceGroup(ctx context.Context, reply *ports.AdminReply) error {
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
	if settings.GetBurstLimit() == moderate {
		reply.Resources.BurstLimit = reply.Resources.FillRate + moderateBurst
	}
	reply.Costs = a.unitCosts(ctx)
	return nil
}

// unitCosts reads the costs from PD's etcd. It returns nil if that fails: the group can be used without them.
func (a *admin) unitCosts(ctx context.Context) *ports.UnitCosts {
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

// costsTimeout bounds the read of etcd, which can be slow while the resource manager answers from its memory.
const costsTimeout = time.Second

// Burst limits below 0 have meanings of their own (PD: pkg/mcs/resourcemanager/server/token_buckets.go).
const (
	unlimited     = -1
	moderate      = -2
	moderateBurst = 10_000
)

// resourceError returns the error of a call, or the one in its answer. PD's resource manager uses no common header.
func resourceError(err error, inside *manager.Error) error {
	if err == nil && inside != nil {
		return status.Error(codes.Unknown, "[PD:resourcemanager]"+inside.GetMessage())
	}
	return err
}

// acquireTokens sends one request on a stream of its own: clients ask every few seconds.
func (a *admin) acquireTokens(ctx context.Context, reply *ports.AdminReply) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := manager.NewResourceManagerClient(a.conn).AcquireTokenBuckets(ctx)
	if err != nil {
		return err
	}
	if err := stream.Send(a.tokenRequest()); err != nil {
		_, err = stream.Recv() // which returns the reason
		return err
	}
	r, err := stream.Recv()
	if err = resourceError(err, r.GetError()); err != nil {
		return err
	}
	if len(r.GetResponses()) == 0 { // PD leaves out groups that it does not know
		reply.Refusal = ports.AdminRefusedNoGroup
		return nil
	}
	for _, granted := range r.GetResponses()[0].GetGrantedRUTokens() {
		reply.Tokens.Units += granted.GetGrantedTokens().GetTokens()
		reply.Tokens.Over = max(reply.Tokens.Over, time.Duration(granted.GetTrickleTimeMs())*time.Millisecond)
		burst := granted.GetGrantedTokens().GetSettings().GetBurstLimit()
		reply.Tokens.Unlimited = reply.Tokens.Unlimited || burst == unlimited
	}
	return nil
}

func (a *admin) tokenRequest() *manager.TokenBucketsRequest {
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
