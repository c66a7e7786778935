package serve

import (
	"context"
	"encoding/json"
	"net/http"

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

// ServeHTTP creates a keyspace. PD offers this only in its HTTP API v2 (PD: server/apiv2/handlers/keyspace.go).
func (k *keyspaceServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	respond := func(status int, body any) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(body) // fails only if the client has disconnected
	}
	var params struct{ Name string }
	if err := json.NewDecoder(r.Body).Decode(&params); err != nil {
		respond(http.StatusBadRequest, "[PD:gin:ErrBindJSON]bind JSON error")
		return
	}
	a, h, err := k.pd.administer(r.Context(), ports.AdminRequest{Kind: ports.AdminCreateKeyspace, Name: params.Name})
	switch {
	case err != nil:
		respond(http.StatusInternalServerError, err.Error())
	case a.Refusal != ports.AdminAccepted:
		respond(http.StatusInternalServerError, h.GetError().GetMessage())
	default:
		meta := keyspaceMeta(&a.Keyspace)
		respond(http.StatusOK, map[string]any{
			"id": meta.GetId(), "name": meta.GetName(), "state": meta.GetState().String(), "config": meta.GetConfig(),
		})
	}
}
