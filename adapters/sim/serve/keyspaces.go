package serve

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/pingcap/kvproto/pkg/pdpb"

	"github.com/tikvx/tikvx/ports"
)

// keyspaces is PD's service of that name.
type keyspaces struct {
	keyspacepb.UnimplementedKeyspaceServer
	driver *driver
}

// LoadKeyspace finds a keyspace by its name.
func (k *keyspaces) LoadKeyspace(
	ctx context.Context, req *keyspacepb.LoadKeyspaceRequest,
) (*keyspacepb.LoadKeyspaceResponse, error) {
	return k.load(ctx, ports.AdminRequest{Kind: ports.AdminKeyspace, Name: req.GetName()})
}

// LoadKeyspaceByID finds a keyspace by its id.
func (k *keyspaces) LoadKeyspaceByID(
	ctx context.Context, req *keyspacepb.LoadKeyspaceByIDRequest,
) (*keyspacepb.LoadKeyspaceResponse, error) {
	return k.load(ctx, ports.AdminRequest{Kind: ports.AdminKeyspaceByID, Keyspace: ports.KeyspaceID(req.GetId())})
}

func (k *keyspaces) load(ctx context.Context, req ports.AdminRequest) (*keyspacepb.LoadKeyspaceResponse, error) {
	a, h, err := k.driver.administer(ctx, req)
	if err != nil || a.Refusal != ports.AdminAccepted {
		return &keyspacepb.LoadKeyspaceResponse{Header: h}, err
	}
	return &keyspacepb.LoadKeyspaceResponse{Header: h, Keyspace: metaOf(&a.Keyspace)}, nil
}

// metaOf is a keyspace as PD describes it.
func metaOf(k *ports.Keyspace) *keyspacepb.KeyspaceMeta {
	meta := &keyspacepb.KeyspaceMeta{
		Keyspace: &keyspacepb.KeyspaceMeta_Id{Id: uint32(k.ID)}, Name: k.Name,
		State: keyspacepb.KeyspaceState(k.State), Config: map[string]string{"gc_management_type": "unified"},
	}
	if k.OwnGC {
		meta.Config["gc_management_type"] = "keyspace_level"
	}
	return meta
}

// maxListed is the number of keyspaces that PD lists at once. It compares each of them in one transaction of etcd (PD:
// pkg/keyspace/keyspace.go: LoadRangeKeyspace; etcd: max-txn-ops).
const maxListed = 128

// GetAllKeyspaces lists keyspaces by their numbers, from one on, and no more than the limit if there is one.
func (k *keyspaces) GetAllKeyspaces(
	ctx context.Context, req *keyspacepb.GetAllKeyspacesRequest,
) (*keyspacepb.GetAllKeyspacesResponse, error) {
	a, h, err := k.driver.administer(ctx, ports.AdminRequest{Kind: ports.AdminKeyspaces})
	if err != nil {
		return nil, err
	}
	r := &keyspacepb.GetAllKeyspacesResponse{Header: h}
	for i := range a.Keyspaces {
		full := req.GetLimit() > 0 && len(r.Keyspaces) == int(req.GetLimit())
		if uint32(a.Keyspaces[i].ID) >= req.GetStartId() && !full {
			r.Keyspaces = append(r.Keyspaces, metaOf(&a.Keyspaces[i]))
		}
	}
	if len(r.Keyspaces) > maxListed {
		r.Keyspaces = nil
		h.Error = &pdpb.Error{Type: pdpb.ErrorType_UNKNOWN, Message: "etcdserver: too many operations in txn request"}
	}
	return r, nil
}

// UpdateKeyspaceState changes the state of a keyspace.
func (k *keyspaces) UpdateKeyspaceState(
	ctx context.Context, req *keyspacepb.UpdateKeyspaceStateRequest,
) (*keyspacepb.UpdateKeyspaceStateResponse, error) {
	a, h, err := k.driver.administer(ctx, ports.AdminRequest{
		Kind: ports.AdminSetKeyspaceState, Keyspace: ports.KeyspaceID(req.GetId()),
		State: ports.KeyspaceState(req.GetState()),
	})
	if err == nil && a.Refusal == ports.AdminRefusedReserved {
		h.Error.Message = "[PD:keyspace:ErrModifyDefaultKeyspace]cannot modify default keyspace's state"
	}
	if err != nil || a.Refusal != ports.AdminAccepted {
		return &keyspacepb.UpdateKeyspaceStateResponse{Header: h}, err
	}
	return &keyspacepb.UpdateKeyspaceStateResponse{Header: h, Keyspace: metaOf(&a.Keyspace)}, nil
}

// ServeHTTP creates keyspaces, which PD offers in its second HTTP API only (PD: server/apiv2/handlers/keyspace.go).
func (k *keyspaces) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	answer := func(status int, body any) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(body) // a client that has left needs no answer
	}
	var params struct{ Name string }
	if err := json.NewDecoder(r.Body).Decode(&params); err != nil {
		answer(http.StatusBadRequest, "[PD:gin:ErrBindJSON]bind JSON error")
		return
	}
	a, h, err := k.driver.administer(r.Context(), ports.AdminRequest{Kind: ports.AdminCreateKeyspace, Name: params.Name})
	switch {
	case err != nil:
		answer(http.StatusInternalServerError, err.Error())
	case a.Refusal != ports.AdminAccepted:
		answer(http.StatusInternalServerError, h.GetError().GetMessage())
	default:
		meta := metaOf(&a.Keyspace)
		answer(http.StatusOK, map[string]any{
			"id": meta.GetId(), "name": meta.GetName(), "state": meta.GetState().String(), "config": meta.GetConfig(),
		})
	}
}
