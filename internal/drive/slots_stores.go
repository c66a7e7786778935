package drive

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// gateSet has the slots of all stores. Its maps are replaced, never changed, so that requests to different stores share
// no lock.
type gateSet struct {
	// mu serializes the replacements.
	mu       sync.Mutex
	stores   atomic.Pointer[map[ports.StoreID]*storeSlots]
	overload atomic.Pointer[overload]
	served   servedCallers
}

// overload has the values for the [sm.Env] fields Windows and Overloaded.
type overload struct {
	windows sm.Windows
	lanes   [sm.Lanes]bool
}

func (g *gateSet) init() {
	g.stores.Store(&map[ports.StoreID]*storeSlots{})
	g.overload.Store(&overload{windows: sm.Windows{}})
}

// slotsOf returns the slots of a store. A new store displaces those that have left the cluster.
func (d *Driver) slotsOf(store ports.StoreID) *storeSlots {
	g := &d.gates
	if s := (*g.stores.Load())[store]; s != nil {
		return s
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	stores, known := maps.Clone(*g.stores.Load()), d.views.Load().Stores
	maps.DeleteFunc(stores, func(id ports.StoreID, slots *storeSlots) bool {
		s := known.Store(id)
		return id != store && (s == nil || s.State == ports.StoreTombstone) && slots.idle()
	})
	if stores[store] == nil {
		stores[store] = &storeSlots{driver: d, store: store, gate: limit.NewGate(&d.cfg.Knobs)}
	}
	g.stores.Store(&stores)
	return stores[store]
}

// publish makes the state of a store's windows visible to the next step of every machine.
func (g *gateSet) publish(store ports.StoreID, state [sm.Lanes]sm.Window) {
	g.mu.Lock()
	defer g.mu.Unlock()
	next := &overload{windows: maps.Clone(g.overload.Load().windows)}
	if next.windows[store] = state; state == [sm.Lanes]sm.Window{} {
		delete(next.windows, store)
	}
	for _, windows := range next.windows {
		for lane, w := range windows {
			next.lanes[lane] = next.lanes[lane] || w.Active
		}
	}
	g.overload.Store(next)
}

// Load returns the client's load on a store.
func (d *Driver) Load(store ports.StoreID) (reads, writes limit.Load) {
	s := (*d.gates.stores.Load())[store]
	if s == nil {
		return reads, writes
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	reads, writes = s.gate.Load(sm.Reads), s.gate.Load(sm.Writes)
	if d.aborted.Load() {
		reads.Window, writes.Window = 0, 0
	}
	return reads, writes
}
