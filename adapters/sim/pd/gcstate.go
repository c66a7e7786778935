package pd

import (
	"fmt"

	"github.com/tikvx/tikvx/ports"
)

// The rules of this file are those of PD: pkg/gc/gc_state_manager.go. The calls that came before GC states are in
// servicegc.go.

// gcState is how far the garbage of one keyspace is collected.
type gcState struct {
	keyspace ports.KeyspaceID
	txn, gc  ports.Timestamp
	barriers barriers
}

// stateFor returns the state of a keyspace, nil with the reason when there is none: one without a GC of its own shares
// that of the null keyspace, as long as it is not to manage it (redirectKeyspace).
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
	for _, s := range d.states {
		if s.keyspace == id {
			return s
		}
	}
	s := &gcState{keyspace: id}
	d.states = append(d.states, s)
	return s
}

// State returns the GC state of a keyspace that has its own, or of the null keyspace, without barriers.
func (d *Driver) State(id ports.KeyspaceID) ports.GCState { return d.gcState(id).info() }

func (s *gcState) info() ports.GCState {
	return ports.GCState{Keyspace: s.keyspace, TxnSafePoint: s.txn, GCSafePoint: s.gc}
}

// SafePoint returns the txn safe point that holds for a client with a keyspace, or, where that runs ahead of the GC
// safe point for less time than clients cache it, the GC safe point, like a PD without GC states.
func (d *Driver) SafePoint(k *ports.Keyspace) (ts ports.Timestamp, collected bool) {
	s := d.gcState(ports.NullKeyspace)
	if d.old.noStates {
		return s.gc, true
	}
	ts = max(d.visible(s).TxnSafePoint, s.gc)
	if d.hastyCollector() {
		ts, collected = s.gc, true
	}
	if k != nil && k.OwnGC {
		ts = max(ts, d.gcState(k.ID).txn)
	}
	return ts, collected
}

// hastyCollector reports whether the collector of GCLife waits for less time than clients cache a txn safe point.
func (d *Driver) hastyCollector() bool {
	return d.config.GCLife > 0 && d.collectorWait() <= ports.SafePointAge
}

func (d *Driver) tellGCState(req *ports.AdminRequest, a *ports.AdminReply) {
	s, refusal := d.stateFor(req.Keyspace, false)
	if s == nil {
		refused(a, refusal)
		return
	}
	a.GC = d.visible(s)
	if !req.Barriers {
		return
	}
	now := d.Clock()
	for i := range s.barriers {
		a.GC.Barriers = append(a.GC.Barriers, s.barriers[i].info(now))
	}
	for i := range d.global {
		a.GC.Global = append(a.GC.Global, d.global[i].info(now))
	}
}

// advanceTxnSafePoint moves the txn safe point as far as it may go: not beyond a barrier, and never back, also when a
// barrier lies behind it.
func (d *Driver) advanceTxnSafePoint(req *ports.AdminRequest, a *ports.AdminReply) {
	s, refusal := d.stateFor(req.Keyspace, true)
	switch {
	case s == nil:
		refused(a, refusal)
		return
	case req.TS < s.txn:
		refused(a, ports.AdminRefusedDecreasing)
		d.reload(s)
		return
	}
	now, target := d.Clock(), req.TS
	if s.barriers.expired(now)+d.global.expired(now) > maxExpired {
		refused(a, ports.AdminRefusedOther)
		return
	}
	if b := s.barriers.lowest(target, now); b != nil {
		target, a.Blocker = b.ts, b.describe("GCBarrier")
	}
	if start := d.old.minStartTS; start != 0 && start < target && s.keyspace == ports.NullKeyspace {
		target, a.Blocker = start, fmt.Sprintf(`TiDBMinStartTS { Key: "simulated", MinStartTS: %d }`, start)
	}
	if b := d.global.lowest(target, now); b != nil {
		target, a.Blocker = b.ts, b.describe("GlobalGCBarrier")
	}
	a.Old = s.txn
	s.txn = max(s.txn, target)
	a.New = s.txn
	if s.keyspace == ports.NullKeyspace {
		d.old.worker, d.old.caches = s.txn, false
	}
	d.revise()
	d.safePointMoved(s)
}

// reload drops the cached state, as every failed change does. Clients then see what was written around the cache.
func (d *Driver) reload(s *gcState) {
	if s.keyspace == ports.NullKeyspace && d.old.caches {
		if d.old.caches = false; d.old.cached != s.txn {
			d.safePointMoved(s)
		}
	}
}

func (d *Driver) advanceGCSafePoint(req *ports.AdminRequest, a *ports.AdminReply) {
	s, refusal := d.stateFor(req.Keyspace, true)
	switch {
	case s == nil:
		refused(a, refusal)
	case req.TS < s.gc:
		refused(a, ports.AdminRefusedDecreasing)
	case req.TS > s.txn:
		refused(a, ports.AdminRefusedBeyondTxn)
	default:
		a.Old, a.New = s.gc, req.TS
		s.gc, d.old.caches = req.TS, d.old.caches && s.keyspace != ports.NullKeyspace
		d.revise()
		d.safePointMoved(s)
	}
}

// setBarrier checks in the order in which PD does.
func (d *Driver) setBarrier(req *ports.AdminRequest, a *ports.AdminReply) {
	if req.TTL <= 0 {
		refused(a, ports.AdminRefusedArgument)
		return
	}
	s, refusal := d.stateFor(req.Keyspace, false)
	switch {
	case s == nil:
		refused(a, refusal)
	case req.Name == reservedBarrier:
		refused(a, ports.AdminRefusedReserved)
	case req.Name == "":
		refused(a, ports.AdminRefusedArgument)
	case req.TS < max(s.txn, s.gc): // the adapter of a real PD adds the comparison with the GC safe point
		refused(a, ports.AdminRefusedBehindTxn)
	default:
		s.barriers.set(req, d.Clock(), a)
		d.revise()
	}
}

func (d *Driver) deleteBarrier(req *ports.AdminRequest, a *ports.AdminReply) {
	s, refusal := d.stateFor(req.Keyspace, false)
	switch {
	case s == nil:
		refused(a, refusal)
	case req.Name == reservedBarrier:
		refused(a, ports.AdminRefusedReserved)
	case req.Name == "":
		refused(a, ports.AdminRefusedArgument)
	default:
		s.barriers.remove(req.Name, d.Clock(), a)
		d.revise()
	}
}

// setGlobalBarrier sets a barrier that no keyspace in service has passed; its name may be any.
func (d *Driver) setGlobalBarrier(req *ports.AdminRequest, a *ports.AdminReply) {
	switch {
	case req.TTL <= 0 || req.Name == "":
		refused(a, ports.AdminRefusedArgument)
	case req.TS < d.greatestTxnSafePoint():
		refused(a, ports.AdminRefusedBehindTxn)
	default:
		d.global.set(req, d.Clock(), a)
		d.revise()
	}
}

func (d *Driver) deleteGlobalBarrier(req *ports.AdminRequest, a *ports.AdminReply) {
	if req.Name == "" {
		refused(a, ports.AdminRefusedArgument)
		return
	}
	d.global.remove(req.Name, d.Clock(), a)
}

// greatestTxnSafePoint is that of the enabled keyspaces and of the null keyspace (getMaxTxnSafePointAmongAllKeyspaces).
func (d *Driver) greatestTxnSafePoint() ports.Timestamp {
	var greatest ports.Timestamp
	for _, s := range d.states {
		k := d.keyspaceByID(s.keyspace)
		if s.keyspace == ports.NullKeyspace || k != nil && k.State == ports.KeyspaceEnabled {
			greatest = max(greatest, s.txn)
		}
	}
	return greatest
}

// GCStates returns the GC states that PD keeps, without barriers.
func (d *Driver) GCStates() []ports.GCState {
	var list []ports.GCState
	for _, s := range d.states {
		list = append(list, s.info())
	}
	return list
}
