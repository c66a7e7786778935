package pd

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// The rules of this file are those of PD v8.5.7 (pkg/gc/safepoint.go, pkg/storage/endpoint/gc_safe_point.go), and of
// the same calls on a PD with GC states (pkg/gc/gc_state_manager.go). Both keep their data in the same keys of etcd:
// service safe points are the barriers of the null keyspace, and the saved safe point is its txn safe point.

// serviceGC is the state of garbage collection that GC states do not have.
type serviceGC struct {
	// noStates: PD has no GC states.
	noStates bool
	// worker is the service safe point gc_worker.
	worker ports.Timestamp
	// revised: a PD with GC states has changed one.
	revised bool
	// cached is the txn safe point in the cache of a PD with GC states, if caches is set. A write to etcd bypasses it.
	cached ports.Timestamp
	caches bool
	// minStartTS is what a TiDB has reported, 0 for nothing.
	minStartTS ports.Timestamp
}

// SetGCStates makes PD one with or without GC states.
func (d *Driver) SetGCStates(present bool) { d.old.noStates, d.old.caches = !present, false }

// Revised reports whether a PD with GC states has changed one.
func (d *Driver) Revised() bool { return d.old.revised }

// SetMinStartTS sets what a TiDB reports of its oldest transaction.
func (d *Driver) SetMinStartTS(ts ports.Timestamp) { d.old.minStartTS = ts }

// SaveSafePoint overwrites the saved safe point, as TiDB 8.5 does (pkg/store/gcworker/gc_worker.go: saveSafePoint).
func (d *Driver) SaveSafePoint(ts ports.Timestamp) { d.gcState(ports.NullKeyspace).txn = ts }

// Implements reports whether PD knows a request of a client. With a collector that does not wait for clients, the saved
// safe point is not readable: they must not rely on it.
func (d *Driver) Implements(kind ports.AdminKind) bool {
	switch kind {
	case ports.AdminGCState, ports.AdminAdvanceTxnSafePoint, ports.AdminAdvanceGCSafePoint, ports.AdminSetBarrier,
		ports.AdminDeleteBarrier, ports.AdminSetGlobalBarrier, ports.AdminDeleteGlobalBarrier:
		return !d.old.noStates
	case ports.AdminSavedSafePoint:
		return !d.hastyCollector()
	default:
		return true
	}
}

// visible returns the GC state of a keyspace as PD's calls show it, and lets PD cache it.
func (d *Driver) visible(s *gcState) ports.GCState {
	state := s.info()
	if s.keyspace == ports.NullKeyspace && !d.old.noStates {
		if !d.old.caches {
			d.old.cached, d.old.caches = s.txn, true
		}
		state.TxnSafePoint = d.old.cached
	}
	return state
}

// revise notes a change of a GC state through PD's own calls.
func (d *Driver) revise() { d.old.revised = d.old.revised || !d.old.noStates }

func (d *Driver) administerServiceGC(req *ports.AdminRequest, a *ports.AdminReply) {
	s := d.gcState(ports.NullKeyspace)
	switch req.Kind {
	case ports.AdminGetGCSafePoint:
		a.New = s.gc
	case ports.AdminUpdateGCSafePoint:
		d.updateGCSafePoint(s, req.TS, a)
	case ports.AdminUpdateService:
		if d.old.noStates {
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
		d.publish(s, req.TS, a)
	case ports.AdminTiDBMinStartTS:
		if a.Found = d.old.minStartTS != 0; a.Found {
			a.Barrier = ports.Barrier{Name: "simulated", TS: d.old.minStartTS}
		}
	default:
		refused(a, ports.AdminRefusedArgument)
	}
}

// updateGCSafePoint heeds no service. Only a PD with GC states compares with the txn safe point.
func (d *Driver) updateGCSafePoint(s *gcState, ts ports.Timestamp, a *ports.AdminReply) {
	switch {
	case ts <= s.gc:
	case d.old.noStates:
		s.gc = ts
		d.safePointMoved(s)
	default:
		d.advanceGCSafePoint(&ports.AdminRequest{Keyspace: ports.NullKeyspace, TS: ts}, a)
	}
	if a.Refusal == ports.AdminAccepted {
		*a = ports.AdminReply{New: s.gc}
	}
}

// updateService compares with the other services only, and refuses without an error.
func (d *Driver) updateService(s *gcState, req *ports.AdminRequest, a *ports.AdminReply) {
	switch worker := req.Name == ports.GCWorker; {
	case req.Name == "" || worker && req.TTL != ports.Forever:
		refused(a, ports.AdminRefusedArgument)
		return
	case req.TTL <= 0:
		s.barriers.remove(req.Name, d.Clock(), a)
	case req.TS < d.lowestService(s).TS:
	case worker:
		d.old.worker = req.TS
	default:
		s.barriers.set(req, d.Clock(), a)
	}
	*a = ports.AdminReply{Barrier: d.lowestService(s)}
}

// lowestService also deletes the expired ones.
func (d *Driver) lowestService(s *gcState) ports.Barrier {
	if b := s.barriers.lowest(d.old.worker, d.Clock()); b != nil {
		return ports.Barrier{Name: b.name, TS: b.ts}
	}
	return ports.Barrier{Name: ports.GCWorker, TS: d.old.worker}
}

// updateServiceAsBarrier is the call on a PD with GC states, which names the txn safe point as the lowest service.
func (d *Driver) updateServiceAsBarrier(s *gcState, req *ports.AdminRequest, a *ports.AdminReply) {
	own := *req
	own.Keyspace = ports.NullKeyspace
	switch {
	case req.Name == ports.GCWorker && req.TTL != ports.Forever:
		refused(a, ports.AdminRefusedArgument)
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

// publish is the transaction of etcd that raises the saved safe point. Clients of a PD that has cached the former value
// do not learn of it.
func (d *Driver) publish(s *gcState, ts ports.Timestamp, a *ports.AdminReply) {
	switch {
	case ts <= s.txn:
	case d.old.revised:
		refused(a, ports.AdminRefusedGCStates)
		return
	default:
		s.txn = ts
		if !d.old.caches {
			d.safePointMoved(s)
		}
	}
	a.New = s.txn
}
