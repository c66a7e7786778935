package pd

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Administer executes an admin request immediately and returns the reply.
func (d *Driver) Administer(req *ports.AdminRequest) *ports.AdminReply {
	a := &ports.AdminReply{}
	switch req.Kind {
	case ports.AdminGCState:
		d.getGCState(req, a)
	case ports.AdminAdvanceTxnSafePoint:
		d.advanceTxnSafePoint(req, a)
	case ports.AdminAdvanceGCSafePoint:
		d.advanceGCSafePoint(req, a)
	case ports.AdminSetBarrier:
		d.setBarrier(req, a)
	case ports.AdminDeleteBarrier:
		d.deleteBarrier(req, a)
	case ports.AdminSetGlobalBarrier:
		d.setGlobalBarrier(req, a)
	case ports.AdminDeleteGlobalBarrier:
		d.deleteGlobalBarrier(req, a)
	case ports.AdminKeyspace:
		d.loadKeyspace(a, func(k *ports.Keyspace) bool { return k.Name == req.Name })
	case ports.AdminKeyspaceByID:
		d.loadKeyspace(a, func(k *ports.Keyspace) bool { return k.ID == req.Keyspace })
	case ports.AdminScatter:
		d.scatter(req, a)
	case ports.AdminScattering:
		d.getOperator(req, a)
	case ports.AdminFindTiDB:
		a.Found = d.TiDB
	case ports.AdminKeyspaces:
		a.Keyspaces = slices.Clone(d.config.Keyspaces)
	case ports.AdminCreateKeyspace:
		d.createKeyspace(req.Name, a)
	case ports.AdminSetKeyspaceState:
		d.updateKeyspaceState(req, a)
	case ports.AdminExternalTimestamp:
		a.New = d.external
	case ports.AdminSetExternalTimestamp:
		d.setExternalTimestamp(req.TS, a)
	case ports.AdminResourceGroup:
		d.getResourceGroup(req, a)
	case ports.AdminAcquireTokens:
		d.acquireTokens(req, a)
	case ports.AdminStoreSpace:
		a.Space, a.Heartbeat = d.diskSpace(req.Store), d.lastHeartbeat(req.Store)
	case ports.AdminMinTimestamp:
		a.New = d.Allocate() // keyspace group 0 is behind all others
	default:
		d.administerServiceGC(req, a)
	}
	return a
}

// reject replaces the reply with a rejection for the given reason.
func reject(a *ports.AdminReply, reason ports.AdminRefusal) { *a = ports.AdminReply{Refusal: reason} }
