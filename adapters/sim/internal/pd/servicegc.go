package pd

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// This file follows the service safe point API of PD v8.5.7 (pkg/gc/safepoint.go,
// pkg/storage/endpoint/gc_safe_point.go) and of a PD with GC states (pkg/gc/gc_state_manager.go). Both versions use the
// same etcd keys. Service safe points are the null keyspace's barriers, and the saved safe point is its txn safe point.

// serviceGC holds the state of the service safe point API that is not part of a gcState.
type serviceGC struct {
	// noStates is set if PD does not support GC states.
	noStates bool
	// workerSafePoint is the service safe point of gc_worker.
	workerSafePoint ports.Timestamp
	// stateModified is set once a GC state has been changed through a PD that supports GC states.
	stateModified bool
	// cachedTxnSafePoint is PD's cached txn safe point, if cacheValid is set. Only a PD with the GC state API has this
	// cache. A direct write to etcd bypasses it.
	cachedTxnSafePoint ports.Timestamp
	cacheValid         bool
	// minStartTS is the minimum start_ts that TiDB has reported, or 0.
	minStartTS ports.Timestamp
}

// SetGCStates sets whether PD supports GC states.
func (d *Driver) SetGCStates(present bool) {
	d.legacyGC.noStates, d.legacyGC.cacheValid = !present, false
}

// Revised reports whether a GC state has been changed through a PD that supports GC states.
func (d *Driver) Revised() bool { return d.legacyGC.stateModified }

// SetMinStartTS sets the start_ts that TiDB reports for its oldest transaction.
func (d *Driver) SetMinStartTS(ts ports.Timestamp) { d.legacyGC.minStartTS = ts }

// SaveSafePoint overwrites the saved safe point, as TiDB 8.5 does (pkg/store/gcworker/gc_worker.go: saveSafePoint).
func (d *Driver) SaveSafePoint(ts ports.Timestamp) { d.gcState(ports.NullKeyspace).txn = ts }

// Implements reports whether PD supports a kind of admin request. If the GC worker does not wait for clients' caches to
// expire, the saved safe point is unreadable, because clients must not rely on it.
func (d *Driver) Implements(kind ports.AdminKind) bool {
	switch kind {
	case ports.AdminGCState, ports.AdminAdvanceTxnSafePoint, ports.AdminAdvanceGCSafePoint, ports.AdminSetBarrier,
		ports.AdminDeleteBarrier, ports.AdminSetGlobalBarrier, ports.AdminDeleteGlobalBarrier:
		return !d.legacyGC.noStates
	case ports.AdminSavedSafePoint:
		return !d.gcOutpacesClients()
	default:
		return true
	}
}

// cachedState returns a keyspace's GC state as PD's API reports it. It fills PD's cache if necessary.
func (d *Driver) cachedState(s *gcState) ports.GCState {
	state := s.info()
	if s.keyspace == ports.NullKeyspace && !d.legacyGC.noStates {
		if !d.legacyGC.cacheValid {
			d.legacyGC.cachedTxnSafePoint, d.legacyGC.cacheValid = s.txn, true
		}
		state.TxnSafePoint = d.legacyGC.cachedTxnSafePoint
	}
	return state
}

// markStateModified records that a GC state was changed through PD's API.
func (d *Driver) markStateModified() {
	d.legacyGC.stateModified = d.legacyGC.stateModified || !d.legacyGC.noStates
}

func (d *Driver) administerServiceGC(req *ports.AdminRequest, a *ports.AdminReply) {
	s := d.gcState(ports.NullKeyspace)
	switch req.Kind {
	case ports.AdminGetGCSafePoint:
		a.New = s.gc
	case ports.AdminUpdateGCSafePoint:
		d.updateGCSafePoint(s, req.TS, a)
	case ports.AdminUpdateService:
		if d.legacyGC.noStates {
			d.updateService(s, req, a)
		} else {
			d.updateServiceAsBarrier(s, req, a)
		}
	case ports.AdminDeleteService:
		s.barriers.remove(req.Name, d.Clock(), a)
		a.Barrier = ports.Barrier{}
	case ports.AdminServices:
		for i := range s.barriers {
			a.GC.Barriers = append(a.GC.Barriers, s.barriers[i].info(d.Clock()))
		}
	case ports.AdminSavedSafePoint:
		a.New = d.gcState(req.Keyspace).txn
	case ports.AdminPublishSafePoint:
		d.publishSafePoint(s, req.TS, a)
	case ports.AdminTiDBMinStartTS:
		if a.Found = d.legacyGC.minStartTS != 0; a.Found {
			a.Barrier = ports.Barrier{Name: "simulated", TS: d.legacyGC.minStartTS}
		}
	default:
		reject(a, ports.AdminRefusedArgument)
	}
}

// updateGCSafePoint advances the GC safe point and ignores service safe points. Only a PD with GC states checks the new
// value against the txn safe point.
func (d *Driver) updateGCSafePoint(s *gcState, ts ports.Timestamp, a *ports.AdminReply) {
	switch {
	case ts <= s.gc:
	case d.legacyGC.noStates:
		s.gc = ts
		d.safePointMoved(s)
	default:
		d.advanceGCSafePoint(&ports.AdminRequest{Keyspace: ports.NullKeyspace, TS: ts}, a)
	}
	if a.Refusal == ports.AdminAccepted {
		*a = ports.AdminReply{New: s.gc}
	}
}

// updateService updates a service safe point on a PD without GC states. A value below the minimum service safe point is
// ignored without an error. No other safe point is checked.
func (d *Driver) updateService(s *gcState, req *ports.AdminRequest, a *ports.AdminReply) {
	switch worker := req.Name == ports.GCWorker; {
	case req.Name == "" || worker && req.TTL != ports.Forever:
		reject(a, ports.AdminRefusedArgument)
		return
	case req.TTL <= 0:
		s.barriers.remove(req.Name, d.Clock(), a)
	case req.TS < d.minServiceSafePoint(s).TS:
	case worker:
		d.legacyGC.workerSafePoint = req.TS
	default:
		s.barriers.set(req, d.Clock(), a)
	}
	*a = ports.AdminReply{Barrier: d.minServiceSafePoint(s)}
}

// minServiceSafePoint deletes the expired service safe points and returns the lowest remaining one.
func (d *Driver) minServiceSafePoint(s *gcState) ports.Barrier {
	if b := s.barriers.lowest(d.legacyGC.workerSafePoint, d.Clock()); b != nil {
		return ports.Barrier{Name: b.name, TS: b.ts}
	}
	return ports.Barrier{Name: ports.GCWorker, TS: d.legacyGC.workerSafePoint}
}

// updateServiceAsBarrier updates a service safe point on a PD with GC states. The reply gives the txn safe point as the
// minimum service safe point.
func (d *Driver) updateServiceAsBarrier(s *gcState, req *ports.AdminRequest, a *ports.AdminReply) {
	own := *req
	own.Keyspace = ports.NullKeyspace
	switch {
	case req.Name == ports.GCWorker && req.TTL != ports.Forever:
		reject(a, ports.AdminRefusedArgument)
	case req.Name == ports.GCWorker:
		d.advanceTxnSafePoint(&own, a)
	case req.TTL <= 0:
		d.deleteBarrier(&own, a)
	default:
		d.setBarrier(&own, a)
	}
	if !slices.Contains([]ports.AdminRefusal{ports.AdminAccepted, ports.AdminRefusedBehindTxn}, a.Refusal) {
		return
	}
	*a = ports.AdminReply{Barrier: ports.Barrier{Name: ports.GCWorker, TS: s.txn}}
}

// publishSafePoint simulates the etcd transaction that raises the saved safe point. If PD has cached the previous
// value, PD's clients do not see the new value.
func (d *Driver) publishSafePoint(s *gcState, ts ports.Timestamp, a *ports.AdminReply) {
	switch {
	case ts <= s.txn:
	case d.legacyGC.stateModified:
		reject(a, ports.AdminRefusedGCStates)
		return
	default:
		s.txn = ts
		if !d.legacyGC.cacheValid {
			d.safePointMoved(s)
		}
	}
	a.New = s.txn
}
