package mvcc

import "github.com/tikvx/tikvx/ports/enum"

// Keep says how a store keeps a pessimistic lock after it has responded (src/storage/txn/scheduler.rs:
// PessimisticLockMode). The response does not reveal the mode. Losing a lock is safe, because prewrite checks for
// missing locks.
type Keep uint8

// The modes of a pessimistic lock. KeepReplicated replicates it like any other lock. KeepInMemory keeps it only in the
// leader's memory until leadership changes, and does not apply to shared locks. KeepNothing simulates a pipelined lock
// whose proposal was lost after the response.
const (
	KeepReplicated Keep = iota
	KeepInMemory
	KeepNothing
)

// String implements [fmt.Stringer].
func (k Keep) String() string {
	return enum.Name(k, "Keep", []string{KeepReplicated: "replicated", KeepInMemory: "in memory", KeepNothing: "nothing"})
}

// LoseLocks removes a region's in-memory pessimistic locks, as when its leader steps down, and returns their number.
// Their transactions are not notified (components/raftstore/src/store/peer.rs: on_leader_changed, which clears the
// table).
func (e *Engine) LoseLocks(x Extent) int {
	n := 0
	e.forEachInMemoryLock(x, func(at *entry[columns]) {
		e.freeLock(&e.mutable(at).value)
		n++
	})
	return n
}

// ReplicateLocks persists a region's in-memory pessimistic locks, as a leader does before a leader transfer or a merge
// (components/raftstore/src/store/fsm/peer.rs: propose_locks_before_transfer_leader; store/peer.rs:
// propose_locks_before_prepare_merge).
func (e *Engine) ReplicateLocks(x Extent) {
	e.forEachInMemoryLock(x, func(at *entry[columns]) { e.mutable(at).value.lock.inMemory = false })
}

// InMemory reports whether the extent has in-memory pessimistic locks.
func (e *Engine) InMemory(x Extent) (found bool) {
	e.forEachInMemoryLock(x, func(*entry[columns]) { found = true })
	return found
}

func (e *Engine) forEachInMemoryLock(x Extent, f func(at *entry[columns])) {
	if !e.hadMemoryLocks {
		return
	}
	e.forEachLock(x, func(at *entry[columns]) {
		if at.value.lock.inMemory {
			f(at)
		}
	})
}
