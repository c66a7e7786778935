package sim

import (
	"time"

	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/ports"
)

// Overload lets a store answer every request with ServerIsBusy, before it checks which peer leads (src/read_pool.rs:
// check_busy_threshold; src/storage/txn/scheduler.rs: too_busy), until [World.Relieve]. Raft goes on all the same:
// leaders on that store hand over (PD: pkg/schedule/schedulers/evict_slow_store.go), and clients get no message.
func (w *World) Overload(id ports.StoreID) {
	s := w.store(id)
	if !s.Up || s.Overloaded {
		return
	}
	w.count(FaultOverload)
	w.note(kernel.NoteOverload, uint64(id), 0, 0)
	s.Overloaded = true
	for _, r := range w.regions.Ordered {
		if leader, ok := r.Leading(); ok && leader.Store == id {
			w.regions.HandOver(r)
		}
	}
}

// Relieve ends what [World.Overload] began.
func (w *World) Relieve(id ports.StoreID) {
	s := w.store(id)
	if s.Overloaded {
		s.Overloaded = false
		w.note(kernel.NoteRelief, uint64(id), 0, 0)
	}
}

// QueueReads lets each read wait in a store for a time, an hour at most, as when its read pool has much to do. Reads
// with a shorter busy threshold are refused at once, with that time as the estimate. It lasts until the store crashes,
// the world is healed, or the time is set to 0.
func (w *World) QueueReads(id ports.StoreID, wait time.Duration) {
	w.store(id).ReadQueue = min(max(wait, 0), time.Hour)
	w.kernel.Printf("-- reads wait for %v in store %d", wait, id)
}
