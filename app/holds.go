package app

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// gcHolds is the set of a client's holds. They share one GC barrier, which the barrier machine maintains.
type gcHolds struct {
	// startMu serializes the start of the barrier machine. machine is valid once started is set.
	startMu sync.Mutex
	started atomic.Bool
	machine drive.Kept

	mu     sync.Mutex
	lastID uint64
	byID   map[uint64]*Hold
	// cause is the cause of the last failed request to PD.
	cause ports.Cause
	// closed is set when the client is closing, and the barrier machine accepts no more holds.
	closed bool
}

// barrierMachine wraps [gc.Barrier] and delivers its verdicts to the holds.
type barrierMachine struct {
	gc.Barrier
	holds *gcHolds
}

// Step implements [sm.Machine].
func (b *barrierMachine) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	b.Barrier.Step(env, ev, out)
	if ev.Kind != ports.EventStart {
		b.holds.deliver(b.Verdicts(), b.Cause(), ev.Kind == ports.EventCancel)
	}
}

// startBarrier starts the barrier machine, unless it is already running.
func (c *Client) startBarrier() error {
	set := &c.holds
	if set.started.Load() {
		return nil
	}
	set.startMu.Lock()
	defer set.startMu.Unlock()
	if set.started.Load() {
		return nil
	}
	machine, err := poolsOf(c).barriers.Host(func(b *barrierMachine) { b.holds = set })
	if err == nil {
		set.machine = machine
		set.started.Store(true)
	}
	return err
}

// register adds a hold to the set, and returns the waiter that its verdict will wake. It returns nil if the client is
// closing, or if the hold was already registered or released.
func (set *gcHolds) register(h *Hold) *drive.Nap {
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.closed || h.released || h.id != 0 {
		return nil
	}
	if set.byID == nil {
		set.byID = map[uint64]*Hold{}
	}
	set.lastID++
	h.id, h.waiter = set.lastID, &drive.Nap{}
	set.byID[h.id] = h
	return h.waiter
}

// beginRelease marks a hold as released, and returns the waiter that its verdict will wake. It returns nil if the hold
// is not registered, or if another call has already begun to release it.
func (set *gcHolds) beginRelease(h *Hold) *drive.Nap {
	set.mu.Lock()
	defer set.mu.Unlock()
	ended := h.released || set.byID[h.id] != h
	h.released = true
	if ended {
		return nil
	}
	h.hasVerdict, h.waiter = false, &drive.Nap{}
	return h.waiter
}

// isReleased reports whether the release of a hold has begun.
func (set *gcHolds) isReleased(h *Hold) bool {
	set.mu.Lock()
	defer set.mu.Unlock()
	return h.released
}

func (set *gcHolds) remove(h *Hold) {
	set.mu.Lock()
	defer set.mu.Unlock()
	delete(set.byID, h.id)
}

// verdictOf returns a hold's verdict. If there is none yet, decided is false and v has the cause of the last failed
// request to PD.
func (set *gcHolds) verdictOf(h *Hold) (v gc.Verdict, decided bool) {
	set.mu.Lock()
	defer set.mu.Unlock()
	if h.hasVerdict {
		return h.verdict, true
	}
	return gc.Verdict{Cause: set.cause}, false
}

// deliver passes the barrier machine's verdicts to their holds. If the client is closing, it then rejects all remaining
// holds.
func (set *gcHolds) deliver(verdicts []gc.Verdict, cause ports.Cause, closing bool) {
	set.mu.Lock()
	defer set.mu.Unlock()
	set.cause = cause
	for _, v := range verdicts {
		if h := set.byID[v.ID]; h != nil {
			set.setVerdict(h, v)
		}
	}
	if !closing {
		return
	}
	set.closed = true
	// The machine has not yet processed the registration or the release of these holds.
	for _, id := range slices.Sorted(maps.Keys(set.byID)) {
		set.setVerdict(set.byID[id], gc.Verdict{ID: id, State: gc.HolderRefused, Cause: ports.Cause{Kind: ports.CauseClosed}})
	}
}

func (set *gcHolds) setVerdict(h *Hold, v gc.Verdict) {
	if v.State != gc.HolderHeld {
		delete(set.byID, h.id)
	}
	if v.State == gc.HolderLost && h.lost != nil {
		close(h.lost)
	}
	if !h.hasVerdict {
		h.verdict, h.hasVerdict = v, true
		h.waiter.Wake()
	}
}
