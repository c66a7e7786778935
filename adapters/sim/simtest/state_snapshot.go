package simtest

import (
	"cmp"
	"iter"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// snapshot is a snapshot or a transaction.
type snapshot struct {
	ts    ports.Timestamp
	owner *actor
	// name identifies it in all orders. It is its owner's history at its start.
	name uint64
	// scope is the View that it ends with, or nil. status is nil unless it is a transaction.
	scope  *call
	status func() (open, locking bool)
	// writes is nil until only conflicts on these keys matter.
	writes map[string]bool
	// atomic is set if their prewrite locks all of them or none, and nothing can interrupt the commit. It can then be
	// rolled back only if validates is set.
	atomic, validates bool
	// doomed is set if one of them has a newer record, in the state that is being computed.
	doomed bool
	// steps has the last timestamp before each step of a locking transaction.
	steps []ports.Timestamp
}

// open adds the snapshot that a call has got.
func (st *runState) open(c *call, ts ports.Timestamp, status func() (open, locking bool)) {
	st.tell(c.actor, "open")
	v := &snapshot{ts: ts, owner: c.actor, name: uint64(c.actor.told.history), status: status}
	if c.opensView() {
		v.scope = c.outer
		v.scope.runs++
	}
	i, _ := st.find(ts)
	st.snapshots = slices.Insert(st.snapshots, i, v)
}

func (st *runState) find(ts ports.Timestamp) (int, bool) {
	return slices.BinarySearchFunc(st.snapshots, ts, func(v *snapshot, ts ports.Timestamp) int {
		return cmp.Compare(v.ts, ts)
	})
}

// nameOf returns the name of the transaction with a start timestamp.
func (st *runState) nameOf(start ports.Timestamp) uint64 {
	if i, found := st.find(start); found {
		return st.snapshots[i].name
	}
	return uint64(start)
}

// isOpen reports whether the snapshot can be expected to be used again. covers checks that.
func (st *runState) isOpen(v *snapshot) (open, locking bool) {
	switch {
	case v.owner.killed():
		return false, false
	case v.status != nil:
		open, locking = v.status()
		return open, open && locking
	case v.scope != nil:
		return !v.scope.ended, false
	}
	return st.w.tasks[v.owner] || v.owner == st.w.main && v.ts > st.common, false
}

// covers reports whether the states of the run have included what a task reads at a timestamp.
func (st *runState) covers(a *actor, ts ports.Timestamp) bool {
	return ts <= st.common || ts > a.told.since || slices.ContainsFunc(st.snapshots, func(v *snapshot) bool {
		open, locking := st.isOpen(v)
		return open && ts == v.ts || locking && ts > v.ts
	})
}

// narrow notes that a transaction has done its reads, and adds its writes to its owner's history.
func (st *runState) narrow(
	a *actor, start ports.Timestamp, validates bool, prefix []byte, writes iter.Seq2[[]byte, []byte],
) {
	i, found := st.find(start)
	if !found || st.search == nil {
		return
	}
	v := st.snapshots[i]
	v.writes, v.validates = map[string]bool{}, validates
	size := 0
	for key, value := range writes {
		v.writes[string(prefix)+string(key)] = true
		a.told.history.Bytes(key)
		a.told.history.Bytes(st.leases.canonical(value))
		size += len(key) + len(value)
	}
	w := st.w
	v.atomic = size <= maxAtomicWrites && len(w.sim.Regions()) == 1 && w.sim.Faults()|w.faults.classes == 0 && !st.faulty
}

// maxAtomicWrites is far below the size at which a client splits a prewrite.
const maxAtomicWrites = 256

// markSteps notes a step in the locking transactions of a task.
func (st *runState) markSteps(a *actor) {
	for _, v := range st.snapshots {
		if _, locking := st.isOpen(v); locking && v.owner == a {
			v.steps = append(v.steps, a.told.since)
		}
	}
}

// isLocking reports whether a task has an open transaction that takes locks before its commit.
func (st *runState) isLocking(a *actor) bool {
	return slices.ContainsFunc(st.snapshots, func(v *snapshot) bool {
		_, locking := st.isOpen(v)
		return locking && v.owner == a
	})
}

// lockedByOther reports whether an open transaction of another running task has locked a key.
func (st *runState) lockedByOther(a *actor, key string) bool {
	return slices.ContainsFunc(holders(st.w.sim.Lock([]byte(key))), func(l mvcc.Lock) bool {
		i, found := st.find(l.StartTS)
		if !found {
			return false
		}
		v := st.snapshots[i]
		open, _ := st.isOpen(v)
		return open && v.owner != a && st.w.steps.isMember(v.owner)
	})
}
