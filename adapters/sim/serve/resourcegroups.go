package serve

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/pingcap/kvproto/pkg/meta_storagepb"
	"github.com/pingcap/kvproto/pkg/resource_manager"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

// resourceManager implements PD's ResourceManager service. Resource groups are cluster-wide in the simulator,
// regardless of the keyspace in a request.
type resourceManager struct {
	resource_manager.UnimplementedResourceManagerServer
	pd *pdServer
}

// administer sends an admin request to the simulated PD. Like PD's resource manager, it reports a rejection as a gRPC
// status.
func (m *resourceManager) administer(ctx context.Context, req ports.AdminRequest) (*ports.AdminReply, error) {
	a, _, err := m.pd.administer(ctx, req)
	if err == nil && a.Refusal != ports.AdminAccepted {
		err = status.Error(codes.Unknown, rejectionMessages[a.Refusal])
	}
	return a, err
}

// GetResourceGroup returns the settings of a group.
func (m *resourceManager) GetResourceGroup(
	ctx context.Context, req *resource_manager.GetResourceGroupRequest,
) (*resource_manager.GetResourceGroupResponse, error) {
	a, err := m.administer(ctx, ports.AdminRequest{Kind: ports.AdminResourceGroup, Name: req.GetResourceGroupName()})
	if err != nil {
		return nil, err
	}
	g := &a.Resources
	return &resource_manager.GetResourceGroupResponse{Group: &resource_manager.ResourceGroup{
		Name: g.Name, Mode: resource_manager.GroupMode_RUMode, Priority: g.Priority,
		RUSettings: &resource_manager.GroupRequestUnitSettings{RU: &resource_manager.TokenBucket{
			Settings: &resource_manager.TokenLimitSettings{FillRate: uint64(g.FillRate), BurstLimit: int64(g.BurstLimit)},
		}},
	}}, nil
}

// unitCosts returns the etcd entry with the configured request unit costs, if there is one.
func (d *pdServer) unitCosts() (kvs []*meta_storagepb.KeyValue) {
	d.cluster.Do(func(w *sim.World) {
		if c, ok := w.UnitCosts(); ok {
			kvs = append(kvs, &meta_storagepb.KeyValue{Key: []byte(wire.UnitCostsKey), Value: wire.FormatUnitCosts(c)})
		}
	})
	return kvs
}

// AddResourceGroup creates a group.
func (m *resourceManager) AddResourceGroup(
	_ context.Context, req *resource_manager.PutResourceGroupRequest,
) (*resource_manager.PutResourceGroupResponse, error) {
	settings := req.GetGroup().GetRUSettings().GetRU().GetSettings()
	if settings == nil || req.GetGroup().GetName() == "" {
		return nil, status.Error(codes.Unknown, "[PD:resourcemanager:ErrInvalidGroup]invalid group settings")
	}
	m.pd.cluster.Do(func(w *sim.World) {
		w.SetResourceGroup(ports.ResourceGroup{
			Name: req.GetGroup().GetName(), FillRate: float64(settings.GetFillRate()),
			BurstLimit: float64(settings.GetBurstLimit()), Priority: req.GetGroup().GetPriority(),
		})
	})
	return &resource_manager.PutResourceGroupResponse{Body: "Success!"}, nil
}

// ModifyResourceGroup changes the settings of a group.
func (m *resourceManager) ModifyResourceGroup(
	ctx context.Context, req *resource_manager.PutResourceGroupRequest,
) (*resource_manager.PutResourceGroupResponse, error) {
	if _, err := m.administer(ctx, ports.AdminRequest{
		Kind: ports.AdminResourceGroup, Name: req.GetGroup().GetName(),
	}); err != nil {
		return nil, err
	}
	return m.AddResourceGroup(ctx, req)
}

// DeleteResourceGroup deletes a group.
func (m *resourceManager) DeleteResourceGroup(
	_ context.Context, req *resource_manager.DeleteResourceGroupRequest,
) (*resource_manager.DeleteResourceGroupResponse, error) {
	m.pd.cluster.Do(func(w *sim.World) { w.DeleteResourceGroup(req.GetResourceGroupName()) })
	return &resource_manager.DeleteResourceGroupResponse{Body: "Success!"}, nil
}

// AcquireTokenBuckets grants tokens. Groups that do not exist are left out.
func (m *resourceManager) AcquireTokenBuckets(
	stream resource_manager.ResourceManager_AcquireTokenBucketsServer,
) error {
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		r := &resource_manager.TokenBucketsResponse{}
		for _, one := range req.GetRequests() {
			a, _, err := m.pd.administer(stream.Context(), tokenRequest(req, one))
			switch {
			case err != nil:
				return err
			case a.Refusal == ports.AdminAccepted && !one.GetIsBackground():
				r.Responses = append(r.Responses, tokenResponse(one.GetResourceGroupName(), &a.Tokens))
			}
		}
		if err := stream.Send(r); err != nil {
			return err
		}
	}
}

func tokenRequest(
	all *resource_manager.TokenBucketsRequest, one *resource_manager.TokenBucketRequest,
) ports.AdminRequest {
	used := one.GetConsumptionSinceLastRequest()
	t := ports.TokenRequest{
		Client: all.GetClientUniqueId(), Period: time.Duration(all.GetTargetRequestPeriodMs()) * time.Millisecond,
		Used: ports.Consumption{
			ReadUnits: used.GetRRU(), WriteUnits: used.GetWRU(),
			ReadBytes: uint64(used.GetReadBytes()), WriteBytes: uint64(used.GetWriteBytes()),
			CPU:   time.Duration(used.GetTotalCpuTimeMs() * float64(time.Millisecond)),
			Reads: uint64(used.GetKvReadRpcCount()), Writes: uint64(used.GetKvWriteRpcCount()),
		},
	}
	for _, item := range one.GetRuItems().GetRequestRU() {
		t.Units += item.GetValue()
	}
	req := ports.AdminRequest{
		Kind: ports.AdminAcquireTokens, Keyspace: ports.NullKeyspace, Name: one.GetResourceGroupName(), Tokens: t,
	}
	if k := one.GetKeyspaceId(); k != nil {
		req.Keyspace = ports.KeyspaceID(k.GetValue())
	}
	return req
}

func tokenResponse(name string, g *ports.TokenGrant) *resource_manager.TokenBucketResponse {
	settings := &resource_manager.TokenLimitSettings{}
	if g.Unlimited {
		settings.BurstLimit = -1
	}
	return &resource_manager.TokenBucketResponse{
		ResourceGroupName: name, GrantedRUTokens: []*resource_manager.GrantedRUTokenBucket{{
			GrantedTokens: &resource_manager.TokenBucket{Settings: settings, Tokens: g.Units},
			TrickleTimeMs: g.Over.Milliseconds(),
		}},
	}
}
