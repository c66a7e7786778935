package pd

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// This file follows PD: pkg/gc/gc_state_manager.go. The older service safe point API is in servicegc.go.

// gcState holds one keyspace's txn safe point, GC safe point and GC barriers.
type gcState struct {
	keyspace ports.KeyspaceID
	txn, gc  ports.Timestamp
	barriers barriers
}

// stateFor returns the GC state that applies to a keyspace, or nil and the reason for the rejection. A keyspace without
// keyspace-level GC uses the null keyspace's state, but may not manage that state (redirectKeyspace).
func (d *Driver) stateFor(id ports.KeyspaceID, manage bool) (*gcState, ports.AdminRefusal) {
	if id <= maxKeyspace {
		switch k := d.keyspaceByID(id); {
		case k == nil:
			return nil, ports.AdminRefusedNoKeyspace
		case !k.OwnGC && manage:
			return nil, ports.AdminRefusedSharedGC
		case k.OwnGC:
			return d.gcState(id), ports.AdminAccepted
		}
	}
	return d.gcState(ports.NullKeyspace), ports.AdminAccepted
}

func (d *Driver) gcState(id ports.KeyspaceID) *gcState {
	for _, s := range d.gcStates {
		if s.keyspace == id {
			return s
		}
	}
	s := &gcState{keyspace: id}
	d.gcStates = append(d.gcStates, s)
	return s
}

// State returns the GC state, without barriers, of the null keyspace or of a keyspace with keyspace-level GC.
func (d *Driver) State(id ports.KeyspaceID) ports.GCState { return d.gcState(id).info() }

func (s *gcState) info() ports.GCState {
	return ports.GCState{Keyspace: s.keyspace, TxnSafePoint: s.txn, GCSafePoint: s.gc}
}

// SafePoint returns the txn safe point for a client in keyspace k. It returns the GC safe point instead, with collected
// set, if PD has no GC states or if the GC safe point follows the txn safe point sooner than clients refresh their
// cache.
func (d *Driver) SafePoint(k *ports.Keyspace) (ts ports.Timestamp, collected bool) {
	s := d.gcState(ports.NullKeyspace)
	if d.legacyGC.noStates {
		return s.gc, true
	}
	ts = max(d.cachedState(s).TxnSafePoint, s.gc)
	if d.gcOutpacesClients() {
		ts, collected = s.gc, true
	}
	if k != nil && k.OwnGC {
		ts = max(ts, d.gcState(k.ID).txn)
	}
	return ts, collected
}

// gcOutpacesClients reports whether the GC worker that GCLife enables advances the GC safe point before a client's
// cached txn safe point expires.
func (d *Driver) gcOutpacesClients() bool {
	return d.config.GCLife > 0 && d.gcSafePointDelay() <= ports.SafePointAge
}

func (d *Driver) getGCState(req *ports.AdminRequest, a *ports.AdminReply) {
	s, rejection := d.stateFor(req.Keyspace, false)
	if s == nil {
		reject(a, rejection)
		return
	}
	a.GC = d.cachedState(s)
	if !req.Barriers {
		return
	}
	now := d.Clock()
	for i := range s.barriers {
		a.GC.Barriers = append(a.GC.Barriers, s.barriers[i].info(now))
	}
	for i := range d.globalBarriers {
		a.GC.Global = append(a.GC.Global, d.globalBarriers[i].info(now))
	}
}

// advanceTxnSafePoint advances the txn safe point towards req.TS, up to the lowest barrier. The safe point never
// decreases, even if a barrier is below the current safe point.
func (d *Driver) advanceTxnSafePoint(req *ports.AdminRequest, a *ports.AdminReply) {
	s, rejection := d.stateFor(req.Keyspace, true)
	switch {
	case s == nil:
		reject(a, rejection)
		return
	case req.TS < s.txn:
		reject(a, ports.AdminRefusedDecreasing)
		d.invalidateCache(s)
		return
	}
	now, target := d.Clock(), req.TS
	if s.barriers.countExpired(now)+d.globalBarriers.countExpired(now) > maxExpired {
		reject(a, ports.AdminRefusedOther)
		return
	}
	if b := s.barriers.lowest(target, now); b != nil {
		target, a.Blocker = b.ts, b.describe("GCBarrier")
	}
	if start := d.legacyGC.minStartTS; start != 0 && start < target && s.keyspace == ports.NullKeyspace {
		target, a.Blocker = start, fmt.Sprintf(`TiDBMinStartTS { Key: "simulated", MinStartTS: %d }`, start)
	}
	if b := d.globalBarriers.lowest(target, now); b != nil {
		target, a.Blocker = b.ts, b.describe("GlobalGCBarrier")
	}
	a.Old = s.txn
	s.txn = max(s.txn, target)
	a.New = s.txn
	if s.keyspace == ports.NullKeyspace {
		d.legacyGC.workerSafePoint, d.legacyGC.cacheValid = s.txn, false
	}
	d.markStateModified()
	d.safePointMoved(s)
}

// invalidateCache drops the cached GC state, as PD does after every failed update. Clients then see values that were
// written directly to etcd.
func (d *Driver) invalidateCache(s *gcState) {
	if s.keyspace == ports.NullKeyspace && d.legacyGC.cacheValid {
		if d.legacyGC.cacheValid = false; d.legacyGC.cachedTxnSafePoint != s.txn {
			d.safePointMoved(s)
		}
	}
}

func (d *Driver) advanceGCSafePoint(req *ports.AdminRequest, a *ports.AdminReply) {
	s, rejection := d.stateFor(req.Keyspace, true)
	switch {
	case s == nil:
		reject(a, rejection)
	case req.TS < s.gc:
		reject(a, ports.AdminRefusedDecreasing)
	case req.TS > s.txn:
		reject(a, ports.AdminRefusedBeyondTxn)
	default:
		a.Old, a.New = s.gc, req.TS
		s.gc, d.legacyGC.cacheValid = req.TS, d.legacyGC.cacheValid && s.keyspace != ports.NullKeyspace
		d.markStateModified()
		d.safePointMoved(s)
	}
}

// setBarrier sets a GC barrier. It validates the request in the same order as PD.
func (d *Driver) setBarrier(req *ports.AdminRequest, a *ports.AdminReply) {
	if req.TTL <= 0 {
		reject(a, ports.AdminRefusedArgument)
		return
	}
	s, rejection := d.stateFor(req.Keyspace, false)
	switch {
	case s == nil:
		reject(a, rejection)
	case req.Name == reservedBarrier:
		reject(a, ports.AdminRefusedReserved)
	case req.Name == "":
		reject(a, ports.AdminRefusedArgument)
	case req.TS < max(s.txn, s.gc): // the adapter of a real PD adds the comparison with the GC safe point
		reject(a, ports.AdminRefusedBehindTxn)
	default:
		s.barriers.set(req, d.Clock(), a)
		d.markStateModified()
	}
}

func (d *Driver) deleteBarrier(req *ports.AdminRequest, a *ports.AdminReply) {
	s, rejection := d.stateFor(req.Keyspace, false)
	switch {
	case s == nil:
		reject(a, rejection)
	case req.Name == reservedBarrier:
		reject(a, ports.AdminRefusedReserved)
	case req.Name == "":
		reject(a, ports.AdminRefusedArgument)
	default:
		s.barriers.remove(req.Name, d.Clock(), a)
		d.markStateModified()
	}
}

// setGlobalBarrier sets a global GC barrier at or above the floor, which the timestamp 0 selects
// (setGlobalGCBarrierImpl). No name is reserved.
func (d *Driver) setGlobalBarrier(req *ports.AdminRequest, a *ports.AdminReply) {
	floor := d.globalBarrierFloor()
	chosen := *req
	chosen.TS = cmp.Or(req.TS, floor)
	switch {
	case req.TTL <= 0 || req.Name == "":
		reject(a, ports.AdminRefusedArgument)
	case chosen.TS < floor:
		reject(a, ports.AdminRefusedBelowFloor)
		a.New = floor
	default:
		d.globalBarriers.set(&chosen, d.Clock(), a)
		d.markStateModified()
	}
}

// globalBarrierFloor returns the lowest unexpired global barrier. Without one, it returns the end of the TSO's window,
// or the cluster's txn safe point if that is higher (pkg/storage/endpoint: LoadGlobalGCBarrierTSFloor).
func (d *Driver) globalBarrierFloor() ports.Timestamp {
	var live []ports.Timestamp
	for _, b := range d.globalBarriers {
		if !b.expired(d.Clock()) {
			live = append(live, b.ts)
		}
	}
	if len(live) > 0 {
		return slices.Min(live)
	}
	return max(d.windowEnd(), d.gcState(ports.NullKeyspace).txn)
}

func (d *Driver) deleteGlobalBarrier(req *ports.AdminRequest, a *ports.AdminReply) {
	if req.Name == "" {
		reject(a, ports.AdminRefusedArgument)
		return
	}
	d.globalBarriers.remove(req.Name, d.Clock(), a)
}

// GCStates returns the GC states that PD keeps, without barriers.
func (d *Driver) GCStates() []ports.GCState {
	var list []ports.GCState
	for _, s := range d.gcStates {
		list = append(list, s.info())
	}
	return list
}
