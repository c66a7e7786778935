package sim

import (
	"time"

	"github.com/tikvx/tikvx/adapters/sim/pd"
	"github.com/tikvx/tikvx/ports"
)

// The methods below do something to PD, or ask it without a client. Package pd does the work.

// SilencePD lets PD answer nothing for a time, or, when it is [ports.Forever], until [World.ResumePD].
func (w *World) SilencePD(d time.Duration) { w.pd.Silence(d) }

// RestartPD lets PD refuse everything for a time, or, when it is [ports.Forever], until [World.ResumePD].
func (w *World) RestartPD(d time.Duration) { w.pd.Restart(d) }

// LagPD stops the updates of PD's followers for a time, or, when it is [ports.Forever], until [World.ResumePD]. They
// answer with their old state, unless a request asks for fresh answers (pkg/syncer/client.go).
func (w *World) LagPD(d time.Duration) { w.pd.Lag(d) }

// ResumePD ends an outage of PD.
func (w *World) ResumePD() { w.pd.Resume() }

// StoreRecord is what PD keeps of a store beside its address. The zero record is that of a store that serves.
type StoreRecord = pd.StoreRecord

// SetStoreRecord changes what PD keeps of a store; the process itself goes on as before. PD's answers have it at once,
// except in an old answer. A tombstone is left out of the list of all stores (PD: server/grpc_service.go:
// GetAllStores).
func (w *World) SetStoreRecord(id ports.StoreID, record StoreRecord) {
	w.pd.SetStoreRecord(w.store(id).ID, record)
}

// Reserve allocates n consecutive timestamps at once, as PD does for a batch, and returns the last. All of them have
// one physical part.
func (w *World) Reserve(n int) ports.Timestamp { return w.pd.Reserve(n) }

// Allocated returns the greatest timestamp that PD has allocated.
func (w *World) Allocated() ports.Timestamp { return w.pd.Last() }

// GCStates returns the GC states that PD keeps, without barriers.
func (w *World) GCStates() []ports.GCState { return w.pd.GCStates() }

// Compact lets the stores drop all garbage at once, deletions included, as after a compaction of everything.
func (w *World) Compact() { w.pd.Compact() }

// OldRawVersions returns how many versions of raw keys of keyspaces the stores keep that no read sees any more. They
// are dropped when the GC safe point has passed them and the data is compacted.
func (w *World) OldRawVersions() int { return w.engine.Outdated() }

// RegisterTiDB registers a TiDB server with PD, or removes it. TiDB collects the garbage of its cluster by itself.
func (w *World) RegisterTiDB(present bool) { w.pd.TiDB = present }

// Keyspace returns a keyspace by its name, false when there is none.
func (w *World) Keyspace(name string) (ports.Keyspace, bool) { return w.pd.Keyspace(name) }

// SetResourceGroup makes a resource group, or changes its settings, as an operator does. With [QuotaEven] the burst
// limit of one without is its fill rate.
func (w *World) SetResourceGroup(g ports.ResourceGroup) { w.pd.SetResourceGroup(g) }

// DeleteResourceGroup deletes a resource group. The default one stays.
func (w *World) DeleteResourceGroup(name string) { w.pd.DeleteResourceGroup(name) }

// Consumed returns what clients have reported of a resource group, and the tokens that they were granted.
func (w *World) Consumed(name string) (used ports.Consumption, granted float64) {
	return w.pd.Consumed(name)
}

// ErrKeyspace is the error of a change that a keyspace does not allow.
var ErrKeyspace = pd.ErrKeyspace

// SetKeyspaceState changes the state of a keyspace, as an operator does to take it out of service. The default keyspace
// stays as it is (PD: pkg/keyspace/keyspace.go: UpdateKeyspaceStateByID).
func (w *World) SetKeyspaceState(id ports.KeyspaceID, state ports.KeyspaceState) error {
	return w.pd.SetKeyspaceState(id, state)
}

// ReportedRange returns the bounds that PD knows of a region, false if it does not know the region. They must not be
// changed.
func (w *World) ReportedRange(id ports.RegionID) (ports.KeyRange, bool) {
	if r := w.pd.Record(id); r != nil {
		return r.Range, true
	}
	return ports.KeyRange{}, false
}
