package sim

import "github.com/tikvx/tikvx/ports"

// StoreStatus is the true state of a store's process, regardless of what PD or clients know. The zero value is a
// healthy store.
type StoreStatus struct {
	// Crashed, Hung and Overloaded are the states after [World.Crash], [World.Hang] and [World.Overload].
	Crashed, Hung, Overloaded bool
	// Isolated is true if there are other stores, and the store can reach none of them.
	Isolated bool
	Disk     DiskUsage
}

// StoreStatus returns the state of a store's process.
func (w *World) StoreStatus(id ports.StoreID) StoreStatus {
	s := w.store(id)
	status := StoreStatus{Crashed: !s.Up, Hung: s.Hung, Overloaded: s.Overloaded, Isolated: s.Alone(), Disk: s.Disk}
	for _, other := range w.stores {
		if other != s && w.stores.Reach(id, other.ID) {
			status.Isolated = false
		}
	}
	return status
}

// PDStatus returns how a request to PD fails now: with [ports.CauseTimeout] after [World.SilencePD], and with
// [ports.CauseConnection] after [World.RestartPD]. It returns [ports.CauseNone] if PD is serving.
func (w *World) PDStatus() ports.CauseKind { return w.pd.Down() }

// API returns the API version of the stores, as set by [Config.API].
func (w *World) API() API { return w.config.API }

// RaftEntryMaxSize returns the stores' size limit for one write, in bytes; see [Config.RaftEntryMaxSize].
func (w *World) RaftEntryMaxSize() int { return w.config.RaftEntryMaxSize }

// AdvanceSafeTS makes all leaders advance their safe timestamps now, without waiting for [Config.SafeTSInterval].
func (w *World) AdvanceSafeTS() {
	for _, r := range w.regions.Ordered {
		w.regions.Resolve(r)
	}
}

// SafeTS returns the minimum safe timestamp of a store's peers, or 0 if none has one. Like a stale read, the call can
// make leaders advance their safe timestamps.
func (w *World) SafeTS(id ports.StoreID) ports.Timestamp {
	return w.regions.SafeTSOn(w.store(id), ports.KeyRange{})
}
