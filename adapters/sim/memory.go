package sim

import (
	"time"

	"github.com/tikvx/tikvx/ports"
)

// trimInterval is the interval at which [World.ReclaimMemory] drops the data that expires without GC.
const trimInterval = time.Minute

// ReclaimMemory makes the world free the memory of obsolete data, for a long run in real time. From then on, every
// update of the GC safe point is followed by a compaction that drops all garbage, instead of the part that the chooser
// selects, and [World.Ambiguous] forgets the transactions below that safe point. Expired raw keys are dropped every
// minute, so the world never runs out of events. Package serve calls this method.
func (w *World) ReclaimMemory() {
	if w.pd.FullCompaction != nil {
		return
	}
	w.engine.AllocateSeparately()
	w.pd.FullCompaction = func(safePoint ports.Timestamp, dropped int) {
		w.network.ForgetAmbiguous(safePoint)
		w.reportReclaimed(dropped)
	}
	w.After(w.Now().Add(trimInterval), w.trim)
}

// OnReclaim sets the function that is called after [World.ReclaimMemory] has dropped versions or keys, replacing any
// previous one. f runs inside the simulation, and must not block.
func (w *World) OnReclaim(f func()) { w.onReclaim = f }

// trim drops expired raw keys, transaction statuses and lock waits, and schedules its next run.
func (w *World) trim() {
	for _, s := range w.stores {
		s.Statuses.Flush()
	}
	w.server.Waits.DropExpired()
	w.reportReclaimed(w.engine.Raw(uint64(w.pd.StoreClock().Unix())).DropExpired())
	w.After(w.Now().Add(trimInterval), w.trim)
}

func (w *World) reportReclaimed(dropped int) {
	if dropped > 0 && w.onReclaim != nil {
		w.onReclaim()
	}
}
