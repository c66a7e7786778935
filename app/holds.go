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

// holds are those of a client.
type holds struct {
	// starting is held while the machine is started. kept is valid after that.
	starting sync.Mutex
	started  atomic.Bool
	kept     drive.Kept

	mu   sync.Mutex
	last uint64
	all  map[uint64]*Hold
	// cause is why PD has not answered last.
	cause ports.Cause
	// closed: the client is being closed, and the machine takes nothing any more.
	closed bool
}

// barrier is the machine that all holds share.
type barrier struct {
	gc.Barrier
	holds *holds
}

// Step implements [sm.Machine].
func (b *barrier) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	b.Barrier.Step(env, ev, out)
	if ev.Kind != ports.EventStart {
		b.holds.take(b.Verdicts(), b.Cause(), ev.Kind == ports.EventCancel)
	}
}

// startBarrier starts the machine when the first hold of the client needs it.
func (c *Client) startBarrier() error {
	all := &c.holds
	if all.started.Load() {
		return nil
	}
	all.starting.Lock()
	defer all.starting.Unlock()
	if all.started.Load() {
		return nil
	}
	kept, err := poolsOf(c).barriers.Host(func(b *barrier) { b.holds = all })
	if err == nil {
		all.kept = kept
		all.started.Store(true)
	}
	return err
}

// enter registers a hold, and returns with what its call waits. It is nil when the client is being closed, and for a
// hold that was registered or left before.
func (all *holds) enter(h *Hold) *drive.Nap {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.closed || h.leaving || h.id != 0 {
		return nil
	}
	if all.all == nil {
		all.all = map[uint64]*Hold{}
	}
	all.last++
	h.id, h.nap = all.last, &drive.Nap{}
	all.all[h.id] = h
	return h.nap
}

// leave prepares the end of a hold. It returns nil if that has ended already, or is ended by another call.
func (all *holds) leave(h *Hold) *drive.Nap {
	all.mu.Lock()
	defer all.mu.Unlock()
	ended := h.leaving || all.all[h.id] != h
	h.leaving = true
	if ended {
		return nil
	}
	h.decided, h.nap = false, &drive.Nap{}
	return h.nap
}

// left reports whether a hold ends, or has ended.
func (all *holds) left(h *Hold) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	return h.leaving
}

func (all *holds) forget(h *Hold) {
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.all, h.id)
}

// verdictOf returns what a call has waited for; if that did not come, why PD has not answered last.
func (all *holds) verdictOf(h *Hold) (v gc.Verdict, decided bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if h.decided {
		return h.verdict, true
	}
	return gc.Verdict{Cause: all.cause}, false
}

// take brings the machine's verdicts to the holds. When the client is being closed, they are the last ones.
func (all *holds) take(verdicts []gc.Verdict, cause ports.Cause, closing bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.cause = cause
	for _, v := range verdicts {
		if h := all.all[v.ID]; h != nil {
			all.decide(h, v)
		}
	}
	if !closing {
		return
	}
	all.closed = true
	for _, id := range slices.Sorted(maps.Keys(all.all)) { // the machine has not heard of them, or of their end
		all.decide(all.all[id], gc.Verdict{ID: id, State: gc.HolderRefused, Cause: ports.Cause{Kind: ports.CauseClosed}})
	}
}

func (all *holds) decide(h *Hold, v gc.Verdict) {
	if v.State != gc.HolderHeld {
		delete(all.all, h.id)
	}
	if v.State == gc.HolderLost && h.lost != nil {
		close(h.lost)
	}
	if !h.decided {
		h.verdict, h.decided = v, true
		h.nap.Wake()
	}
}
