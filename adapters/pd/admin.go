package pd

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/pingcap/kvproto/pkg/meta_storagepb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/wire"
	"github.com/tikvx/tikvx/ports"
)

// Administer implements [ports.Admin].
func (c *Client) Administer(req *ports.AdminRequest, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	kept := *req
	kept.Regions = slices.Clone(req.Regions)
	c.calls.add(&unaryCall{
		deadline: deadline, wait: req.Kind.Wait(), tok: tok, sink: sink,
		invoke: func(ctx context.Context, conn *grpc.ClientConn, ev *ports.Event) error {
			a := admin{header: c.calls.header, pd: pdpb.NewPDClient(conn), conn: conn, req: &kept, client: c}
			var err error
			ev.Admin, err = a.administer(ctx)
			return err
		},
	})
}

// admin is one administrative request to PD.
type admin struct {
	header header
	pd     pdpb.PDClient
	conn   *grpc.ClientConn
	req    *ports.AdminRequest
	client *Client
}

// administer sends the request. A refusal by PD is an answer, not an error.
func (a *admin) administer(ctx context.Context) (*ports.AdminReply, error) {
	reply := &ports.AdminReply{}
	err := a.send(ctx, reply)
	if err == nil {
		return reply, nil
	}
	if why := refusalOf(err); why != ports.AdminAccepted {
		return &ports.AdminReply{Refusal: why}, nil
	}
	return nil, err
}

func (a *admin) send(ctx context.Context, reply *ports.AdminReply) error {
	req := a.req
	switch req.Kind {
	case ports.AdminKeyspace:
		r, err := keyspacepb.NewKeyspaceClient(a.conn).LoadKeyspace(ctx, &keyspacepb.LoadKeyspaceRequest{
			Header: a.header, Name: req.Name,
		})
		reply.Keyspace = keyspace(r.GetKeyspace())
		return responseError(err, r)
	case ports.AdminKeyspaceByID:
		r, err := keyspacepb.NewKeyspaceClient(a.conn).LoadKeyspaceByID(ctx, &keyspacepb.LoadKeyspaceByIDRequest{
			Header: a.header, Keyspace: &keyspacepb.LoadKeyspaceByIDRequest_Id{Id: uint32(req.Keyspace)},
		})
		reply.Keyspace = keyspace(r.GetKeyspace())
		return responseError(err, r)
	case ports.AdminKeyspaces:
		return a.listKeyspaces(ctx, reply)
	case ports.AdminSetKeyspaceState:
		r, err := keyspacepb.NewKeyspaceClient(a.conn).UpdateKeyspaceState(ctx, &keyspacepb.UpdateKeyspaceStateRequest{
			Header: a.header, Keyspace: &keyspacepb.UpdateKeyspaceStateRequest_Id{Id: uint32(req.Keyspace)},
			State: keyspacepb.KeyspaceState(req.State),
		})
		reply.Keyspace = keyspace(r.GetKeyspace())
		return responseError(err, r)
	case ports.AdminCreateKeyspace:
		return a.createKeyspace(ctx, reply)
	case ports.AdminScatter:
		return a.scatter(ctx, reply)
	case ports.AdminScattering:
		// PD reports an unknown region if the region has no operator.
		r, err := a.pd.GetOperator(ctx, &pdpb.GetOperatorRequest{Header: a.header, RegionId: uint64(req.Region)})
		reply.Scattering = string(r.GetDesc()) == scatterRegion && r.GetStatus() == pdpb.OperatorStatus_RUNNING
		return err
	case ports.AdminFindTiDB:
		return a.findTiDB(ctx, reply)
	case ports.AdminExternalTimestamp:
		return a.externalTimestamp(ctx, reply)
	case ports.AdminSetExternalTimestamp:
		return a.setExternalTimestamp(ctx, reply)
	case ports.AdminResourceGroup:
		return a.resourceGroup(ctx, reply)
	case ports.AdminAcquireTokens:
		return a.acquireTokens(ctx, reply)
	case ports.AdminStoreSpace:
		r, err := a.pd.GetStore(ctx, &pdpb.GetStoreRequest{Header: a.header, StoreId: uint64(req.Store)})
		reply.Space = ports.Space{
			Capacity: r.GetStats().GetCapacity(), Used: r.GetStats().GetUsedSize(), Available: r.GetStats().GetAvailable(),
		}
		reply.Heartbeat = ports.TimestampAt(time.Unix(0, r.GetStore().GetLastHeartbeat()))
		return responseError(err, r)
	case ports.AdminSetBarrier, ports.AdminSetGlobalBarrier:
		return a.setBarrier(ctx, reply)
	default:
		if req.Kind.ServiceGC() {
			return a.serviceGC(ctx, reply)
		}
		return a.askGC(ctx, reply)
	}
}

// TiDB servers register in PD's etcd while they run, those of a keyspace below a prefix of their own (tidb:
// pkg/domain/infosync, ServerInformationPath; pkg/keyspace, MakeKeyspaceEtcdNamespace).
const tidbServers = "/tidb/server/info/"

func (a *admin) findTiDB(ctx context.Context, reply *ports.AdminReply) error {
	for _, prefix := range []string{tidbServers, wire.TiDBKeyspacesPrefix} {
		pairs, err := a.etcdPrefix(ctx, prefix)
		if err != nil {
			return err
		}
		reply.Found = reply.Found || slices.ContainsFunc(pairs, func(kv *meta_storagepb.KeyValue) bool {
			return bytes.Contains(kv.GetKey(), []byte(tidbServers))
		})
	}
	return nil
}

// scatterRegion is the name of PD's operators that scatter a region on demand (pkg/schedule/scatter).
const scatterRegion = "scatter-region"

func (a *admin) scatter(ctx context.Context, reply *ports.AdminReply) error {
	ids := make([]uint64, len(a.req.Regions))
	for i, id := range a.req.Regions {
		ids[i] = uint64(id)
	}
	r, err := a.pd.ScatterRegion(ctx, &pdpb.ScatterRegionRequest{Header: a.header, RegionsId: ids, Group: a.req.Group})
	for _, id := range r.GetFailedRegionsId() {
		reply.Failed = append(reply.Failed, ports.RegionID(id))
	}
	if err = responseError(err, r); err != nil || len(reply.Failed) > 0 || r.GetFinishedPercentage() == 100 {
		return err
	}
	return a.findUnscattered(ctx, reply)
}

// findUnscattered reports the regions that no operator scatters or has scattered. Before 8.5.5 PD says only which share
// has failed. Regions that need no move have no operator either; they count as failed while others do.
func (a *admin) findUnscattered(ctx context.Context, reply *ports.AdminReply) error {
	for _, id := range a.req.Regions {
		r, err := a.pd.GetOperator(ctx, &pdpb.GetOperatorRequest{Header: a.header, RegionId: uint64(id)})
		if err != nil {
			return err
		}
		state := r.GetStatus()
		if string(r.GetDesc()) != scatterRegion ||
			state != pdpb.OperatorStatus_RUNNING && state != pdpb.OperatorStatus_SUCCESS {
			reply.Failed = append(reply.Failed, id)
		}
	}
	return nil
}

// askGC sends requests that read or change GC states.
func (a *admin) askGC(ctx context.Context, reply *ports.AdminReply) error {
	req, scope := a.req, scopeOf(a.req.Keyspace)
	switch req.Kind {
	case ports.AdminAdvanceTxnSafePoint:
		r, err := a.pd.AdvanceTxnSafePoint(ctx, &pdpb.AdvanceTxnSafePointRequest{
			Header: a.header, KeyspaceScope: scope, Target: uint64(req.TS),
		})
		reply.Old, reply.New = ports.Timestamp(r.GetOldTxnSafePoint()), ports.Timestamp(r.GetNewTxnSafePoint())
		reply.Blocker = r.GetBlockerDescription()
		return responseError(err, r)
	case ports.AdminAdvanceGCSafePoint:
		r, err := a.pd.AdvanceGCSafePoint(ctx, &pdpb.AdvanceGCSafePointRequest{
			Header: a.header, KeyspaceScope: scope, Target: uint64(req.TS),
		})
		reply.Old, reply.New = ports.Timestamp(r.GetOldGcSafePoint()), ports.Timestamp(r.GetNewGcSafePoint())
		return responseError(err, r)
	case ports.AdminSetBarrier:
		r, err := a.pd.SetGCBarrier(ctx, &pdpb.SetGCBarrierRequest{
			Header: a.header, KeyspaceScope: scope, BarrierId: req.Name, BarrierTs: uint64(req.TS),
			TtlSeconds: secondsOf(req.TTL),
		})
		reply.Barrier, reply.Found = barrier(r.GetNewBarrierInfo())
		return responseError(err, r)
	case ports.AdminDeleteBarrier:
		r, err := a.pd.DeleteGCBarrier(ctx, &pdpb.DeleteGCBarrierRequest{
			Header: a.header, KeyspaceScope: scope, BarrierId: req.Name,
		})
		reply.Barrier, reply.Found = barrier(r.GetDeletedBarrierInfo())
		return responseError(err, r)
	case ports.AdminSetGlobalBarrier:
		r, err := a.pd.SetGlobalGCBarrier(ctx, &pdpb.SetGlobalGCBarrierRequest{
			Header: a.header, BarrierId: req.Name, BarrierTs: uint64(req.TS), TtlSeconds: secondsOf(req.TTL),
		})
		reply.Barrier, reply.Found = barrier(r.GetNewBarrierInfo())
		return responseError(err, r)
	case ports.AdminDeleteGlobalBarrier:
		r, err := a.pd.DeleteGlobalGCBarrier(ctx, &pdpb.DeleteGlobalGCBarrierRequest{
			Header: a.header, BarrierId: req.Name,
		})
		reply.Barrier, reply.Found = barrier(r.GetDeletedBarrierInfo())
		return responseError(err, r)
	default:
		r, err := a.pd.GetGCState(ctx, &pdpb.GetGCStateRequest{
			Header: a.header, KeyspaceScope: scope, ExcludeGcBarriers: !req.Barriers,
		})
		reply.GC = gcState(r.GetGcState())
		if err = responseError(err, r); err != nil || !req.Barriers {
			return err
		}
		return a.askGlobalBarriers(ctx, reply)
	}
}

// askGlobalBarriers adds the barriers of all keyspaces to a GC state.
func (a *admin) askGlobalBarriers(ctx context.Context, reply *ports.AdminReply) error {
	r, err := a.pd.GetAllKeyspacesGCStates(ctx, &pdpb.GetAllKeyspacesGCStatesRequest{
		Header: a.header, ExcludeGcBarriers: true,
	})
	for _, info := range r.GetGlobalGcBarriers() {
		if b, ok := barrier(info); ok {
			reply.GC.Global = append(reply.GC.Global, b)
		}
	}
	return responseError(err, r)
}

// barrierInfo is PD's message for a barrier of one keyspace or of all keyspaces.
type barrierInfo interface {
	comparable
	GetBarrierId() string
	GetBarrierTs() uint64
	GetTtlSeconds() int64
}

// barrier converts a barrier. It returns false if there is none.
func barrier[B barrierInfo](b B) (ports.Barrier, bool) {
	var none B
	if b == none {
		return ports.Barrier{}, false
	}
	return ports.Barrier{
		Name: b.GetBarrierId(), TS: ports.Timestamp(b.GetBarrierTs()), TTL: ttlOf(b.GetTtlSeconds()),
	}, true
}

// secondsOf rounds a time to live up to seconds. For PD the greatest number of seconds means forever.
func secondsOf(ttl time.Duration) int64 {
	if ttl == ports.Forever {
		return math.MaxInt64
	}
	seconds := int64(ttl / time.Second)
	if ttl%time.Second > 0 {
		seconds++
	}
	return seconds
}

// ttlOf converts a time to live. Ones that exceed a Duration are forever.
func ttlOf(seconds int64) time.Duration {
	if seconds > int64(ports.Forever/time.Second) {
		return ports.Forever
	}
	return time.Duration(max(seconds, 0)) * time.Second
}

func gcState(s *pdpb.GCState) ports.GCState {
	state := ports.GCState{
		Keyspace: ports.NullKeyspace, TxnSafePoint: ports.Timestamp(s.GetTxnSafePoint()),
		GCSafePoint: ports.Timestamp(s.GetGcSafePoint()),
	}
	if s.GetKeyspaceScope() != nil {
		state.Keyspace = ports.KeyspaceID(s.GetKeyspaceScope().GetKeyspaceId())
	}
	for _, b := range s.GetGcBarriers() {
		if one, ok := barrier(b); ok {
			state.Barriers = append(state.Barriers, one)
		}
	}
	return state
}

// keyspace converts a keyspace. One of a later API version has no number, and must not pass for the default one, which
// has number 0.
func keyspace(meta *keyspacepb.KeyspaceMeta) ports.Keyspace {
	id := ports.KeyspaceID(meta.GetId())
	if _, later := meta.GetKeyspace().(*keyspacepb.KeyspaceMeta_KeyspaceIdentity); later || meta == nil {
		id = ports.NullKeyspace
	}
	return ports.Keyspace{
		ID: id, Name: meta.GetName(), State: ports.KeyspaceState(meta.GetState()),
		OwnGC: ownGC(meta.GetConfig()),
	}
}

// ownGC reports whether a keyspace has garbage collection of its own. Keyspaces of older versions have the setting
// safe_point_version instead (PD: client/keyspace_client.go).
func ownGC(config map[string]string) bool {
	if kind, ok := config["gc_management_type"]; ok {
		return kind == "keyspace_level"
	}
	return config["safe_point_version"] == "v2"
}

// refusals maps the codes of PD's errors (PD: pkg/errs/errno.go) to reasons. The code is at the beginning of an
// error's text; PD's messages have no field for it. Errors that have no code in some release are known by their texts.
// The first match counts.
var refusals = []struct {
	code string
	why  ports.AdminRefusal
}{
	{"PD:common:ErrInvalidArgument", ports.AdminRefusedArgument},
	{"PD:gc:ErrReservedGCBarrierID", ports.AdminRefusedReserved},
	{"PD:gc:ErrDecreasingTxnSafePoint", ports.AdminRefusedDecreasing},
	{"PD:gc:ErrDecreasingGCSafePoint", ports.AdminRefusedDecreasing},
	{"PD:gc:ErrGCSafePointExceedsTxnSafePoint", ports.AdminRefusedBeyondTxn},
	{"PD:gc:ErrGCBarrierTSBehindTxnSafePoint", ports.AdminRefusedBehindTxn},
	{"PD:gc:ErrGlobalGCBarrierTSBehindTxnSafePoint", ports.AdminRefusedBehindTxn},
	{"PD:gc:ErrGCOnInvalidKeyspace", ports.AdminRefusedSharedGC},
	// The resource manager knows only keyspaces that have a group (manager.go: accessKeyspaceResourceGroupManager).
	{"PD:resourcemanager:ErrKeyspaceNotExists", ports.AdminRefusedNoGroup},
	{"PD:keyspace:ErrKeyspaceNotFound", ports.AdminRefusedNoKeyspace},
	{"keyspace does not exist", ports.AdminRefusedNoKeyspace},
	{"cannot modify default keyspace", ports.AdminRefusedReserved},
	{"PD:keyspace:ErrModifyReservedKeyspace", ports.AdminRefusedReserved},
	{"PD:keyspace:ErrKeyspaceExists", ports.AdminRefusedKeyspaceExists},
	{"keyspace already exists", ports.AdminRefusedKeyspaceExists},
	{"illegal keyspace name", ports.AdminRefusedArgument},
	{"cannot change", ports.AdminRefusedKeyspaceState},
	{"PD:region:ErrRegionNotFound", ports.AdminRefusedNoRegion},
	{"PD:resourcemanager:ErrGroupNotExists", ports.AdminRefusedNoGroup},
	{"resource group not found", ports.AdminRefusedNoGroup},
	{"external timestamp should be larger", ports.AdminRefusedDecreasing},
	{"external timestamp should not be larger", ports.AdminRefusedFuture},
}

// refusalOf returns PD's reason for refusing a request, and AdminAccepted if the error does not come from PD.
func refusalOf(err error) ports.AdminRefusal {
	var header headerError
	text := status.Convert(err).Message()
	inHeader := errors.As(err, &header)
	if inHeader {
		text = header.pb.GetMessage()
	}
	// Some errors of PD are the status of the call.
	if !inHeader && status.Code(err) != codes.Unknown {
		return ports.AdminAccepted
	}
	for _, r := range refusals {
		if strings.Contains(text, r.code) {
			return r.why
		}
	}
	switch {
	case header.pb.GetType() == pdpb.ErrorType_REGION_NOT_FOUND:
		return ports.AdminRefusedNoRegion
	case inHeader || strings.HasPrefix(text, "[PD:"):
		return ports.AdminRefusedOther
	}
	return ports.AdminAccepted
}
