package sim

import "github.com/tikvx/tikvx/adapters/sim/mvcc"

// The methods below return a world to its first state while its clients stay connected. Timestamps, region epochs and
// safe points never go back, so clients recover from their stale caches as usual.

// DeleteAll deletes all transactional and raw keys at once, with their versions and locks.
func (w *World) DeleteAll() {
	w.origin = max(w.origin, w.Allocated()+1)
	w.engine.Clear()
	w.Logf("-- all keys are deleted")
}

// RestoreRegions merges and splits regions at once, so that they have the boundaries with which the world started, and
// ends their flashbacks. It returns false if a region has no working leader or is changing its peers. Call it again
// later in that case.
func (w *World) RestoreRegions() bool {
	return w.kernel.OnRequest(func() bool { return w.regions.Restore(w.initialBounds()) })
}

// Boundary converts a key to PD's key space, in which [World.Split] takes its key. The key is raw if [Config.RawKeys]
// is set. With [APIV2] it includes the mode prefix and the keyspace.
func (w *World) Boundary(key []byte) []byte {
	if w.config.API == APIV2 {
		return mvcc.AppendEncoded(nil, key)
	}
	return w.encodeBound(key)
}
