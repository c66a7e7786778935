package serve

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"

	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/pingcap/kvproto/pkg/pdpb"

	"github.com/tikvx/tikvx/ports"
)

// keyspaceServer implements PD's Keyspace service.
type keyspaceServer struct {
	keyspacepb.UnimplementedKeyspaceServer
	pd *pdServer
}

// LoadKeyspace finds a keyspace by its name.
func (k *keyspaceServer) LoadKeyspace(
	ctx context.Context, req *keyspacepb.LoadKeyspaceRequest,
) (*keyspacepb.LoadKeyspaceResponse, error) {
	return k.load(ctx, ports.AdminRequest{Kind: ports.AdminKeyspace, Name: req.GetName()})
}

// LoadKeyspaceByID finds a keyspace by its id.
func (k *keyspaceServer) LoadKeyspaceByID(
	ctx context.Context, req *keyspacepb.LoadKeyspaceByIDRequest,
) (*keyspacepb.LoadKeyspaceResponse, error) {
	return k.load(ctx, ports.AdminRequest{Kind: ports.AdminKeyspaceByID, Keyspace: ports.KeyspaceID(req.GetId())})
}

func (k *keyspaceServer) load(ctx context.Context, req ports.AdminRequest) (*keyspacepb.LoadKeyspaceResponse, error) {
	a, h, err := k.pd.administer(ctx, req)
	if err != nil || a.Refusal != ports.AdminAccepted {
		return &keyspacepb.LoadKeyspaceResponse{Header: h}, err
	}
	return &keyspacepb.LoadKeyspaceResponse{Header: h, Keyspace: keyspaceMeta(&a.Keyspace)}, nil
}

// keyspaceMeta converts a keyspace to PD's protobuf form.
func keyspaceMeta(k *ports.Keyspace) *keyspacepb.KeyspaceMeta {
	meta := &keyspacepb.KeyspaceMeta{
		Keyspace: &keyspacepb.KeyspaceMeta_Id{Id: uint32(k.ID)}, Name: k.Name,
		State: keyspacepb.KeyspaceState(k.State), Config: map[string]string{"gc_management_type": "unified"},
	}
	if k.OwnGC {
		meta.Config["gc_management_type"] = "keyspace_level"
	}
	return meta
}

// maxListed is the maximum number of keyspaces that PD can list in one call, because PD compares all of them in one
// etcd transaction (PD: pkg/keyspace/keyspace.go: LoadRangeKeyspace; etcd: max-txn-ops).
const maxListed = 128

// GetAllKeyspaces lists keyspaces in ID order from the start ID, up to the limit if there is one.
func (k *keyspaceServer) GetAllKeyspaces(
	ctx context.Context, req *keyspacepb.GetAllKeyspacesRequest,
) (*keyspacepb.GetAllKeyspacesResponse, error) {
	a, h, err := k.pd.administer(ctx, ports.AdminRequest{Kind: ports.AdminKeyspaces})
	if err != nil {
		return nil, err
	}
	r := &keyspacepb.GetAllKeyspacesResponse{Header: h}
	for i := range a.Keyspaces {
		full := req.GetLimit() > 0 && len(r.Keyspaces) == int(req.GetLimit())
		if uint32(a.Keyspaces[i].ID) >= req.GetStartId() && !full {
			r.Keyspaces = append(r.Keyspaces, keyspaceMeta(&a.Keyspaces[i]))
		}
	}
	if len(r.Keyspaces) > maxListed {
		r.Keyspaces = nil
		h.Error = &pdpb.Error{Type: pdpb.ErrorType_UNKNOWN, Message: "etcdserver: too many operations in txn request"}
	}
	return r, nil
}

// UpdateKeyspaceState changes the state of a keyspace.
func (k *keyspaceServer) UpdateKeyspaceState(
	ctx context.Context, req *keyspacepb.UpdateKeyspaceStateRequest,
) (*keyspacepb.UpdateKeyspaceStateResponse, error) {
	a, h, err := k.pd.administer(ctx, ports.AdminRequest{
		Kind: ports.AdminSetKeyspaceState, Keyspace: ports.KeyspaceID(req.GetId()),
		State: ports.KeyspaceState(req.GetState()),
	})
	if err == nil && a.Refusal == ports.AdminRefusedReserved {
		h.Error.Message = "[PD:keyspace:ErrModifyDefaultKeyspace]cannot modify default keyspace's state"
	}
	if err != nil || a.Refusal != ports.AdminAccepted {
		return &keyspacepb.UpdateKeyspaceStateResponse{Header: h}, err
	}
	return &keyspacepb.UpdateKeyspaceStateResponse{Header: h, Keyspace: keyspaceMeta(&a.Keyspace)}, nil
}

// The methods below implement PD's HTTP API v2 (PD: server/apiv2/handlers/keyspace.go).

// httpCreate creates a keyspace, which PD's gRPC service cannot. PD's master branch creates none with keyspace-level GC
// (PD: pkg/keyspace/gc_config.go: validateNewGCConfig).
func (k *keyspaceServer) httpCreate(r *http.Request) (any, error) {
	var params struct {
		Name   string
		Config map[string]string
	}
	if err := json.NewDecoder(r.Body).Decode(&params); err != nil {
		return nil, badRequest("[PD:gin:ErrBindJSON]bind JSON error")
	}
	if mode, ok := params.Config["gc_management_type"]; ok && mode != "unified" && k.pd.isMaster() {
		return nil, badRequest("[PD:keyspace:ErrKeyspaceGCModeMismatch]a new keyspace must have unified GC")
	}
	return k.loadJSON(r.Context(), ports.AdminRequest{Kind: ports.AdminCreateKeyspace, Name: params.Name})
}

// httpLoad returns the keyspace with the name or the ID in the path.
func (k *keyspaceServer) httpLoad(r *http.Request) (any, error) {
	if name := r.PathValue("name"); name != "" {
		return k.loadJSON(r.Context(), ports.AdminRequest{Kind: ports.AdminKeyspace, Name: name})
	}
	id, err := strconv.ParseUint(r.PathValue("id"), 10, 32)
	if err != nil {
		return nil, badRequest("invalid keyspace id")
	}
	return k.loadJSON(r.Context(), ports.AdminRequest{Kind: ports.AdminKeyspaceByID, Keyspace: ports.KeyspaceID(id)})
}

func (k *keyspaceServer) loadJSON(ctx context.Context, req ports.AdminRequest) (any, error) {
	resp, err := k.load(ctx, req)
	if err = cmp.Or(err, headerError(resp.GetHeader())); err != nil {
		return nil, err
	}
	return keyspaceJSON(resp.Keyspace), nil
}

// httpList lists keyspaces from the ID in the parameter page_token. If the parameter limit cuts the list, the response
// has the next ID.
func (k *keyspaceServer) httpList(r *http.Request) (any, error) {
	start, errStart := strconv.ParseUint(cmp.Or(r.URL.Query().Get("page_token"), "0"), 10, 32)
	limit, errLimit := strconv.ParseUint(cmp.Or(r.URL.Query().Get("limit"), "0"), 10, 31)
	if err := cmp.Or(errStart, errLimit); err != nil {
		return nil, badRequest(err.Error())
	}
	req := &keyspacepb.GetAllKeyspacesRequest{
		StartKeyspace: &keyspacepb.GetAllKeyspacesRequest_StartId{StartId: uint32(start)},
	}
	if limit > 0 {
		req.Limit = uint32(limit) + 1
	}
	resp, err := k.GetAllKeyspaces(r.Context(), req)
	if err = cmp.Or(err, headerError(resp.GetHeader())); err != nil {
		return nil, err
	}
	list, next := []object{}, ""
	for i, meta := range resp.Keyspaces {
		if limit > 0 && i == int(limit) {
			next = strconv.FormatUint(uint64(meta.GetId()), 10)
			break
		}
		list = append(list, keyspaceJSON(meta))
	}
	return object{"keyspaces": list, "next_page_token": next}, nil
}

func keyspaceJSON(meta *keyspacepb.KeyspaceMeta) object {
	return object{
		"id": meta.GetId(), "name": meta.GetName(), "state": meta.GetState().String(), "config": meta.GetConfig(),
	}
}

// headerError returns the rejection in a response header, or nil.
func headerError(h *pdpb.ResponseHeader) error {
	if h.GetError() == nil {
		return nil
	}
	return errors.New(h.GetError().GetMessage())
}
