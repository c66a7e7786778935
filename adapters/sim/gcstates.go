package sim

import "github.com/tikvx/tikvx/ports"

// SetGCStates enables the GC states of PD's master branch, as an upgrade does, or disables them, as when a PD 8.5
// member becomes the leader. Safe points and barriers are kept. See [Config.NoGCStates].
func (w *World) SetGCStates(present bool) { w.pd.SetGCStates(present) }

// HasGCStates reports whether PD has GC states, and so follows the rules of its master branch.
func (w *World) HasGCStates() bool { return w.pd.Implements(ports.AdminGCState) }

// GCStatesWritten reports whether PD has changed a GC state. From then on no client may publish a txn safe point in
// PD's etcd.
func (w *World) GCStatesWritten() bool { return w.pd.Revised() }

// SetTiDBMinStartTS simulates a TiDB server that reports the start_ts of its oldest transaction, which holds GC back.
// Zero removes the report.
func (w *World) SetTiDBMinStartTS(ts ports.Timestamp) { w.pd.SetMinStartTS(ts) }

// SaveTiDBSafePoint simulates TiDB 8.5's GC worker, which publishes its safe point in PD's etcd. It overwrites the
// previous safe point, even a greater one.
func (w *World) SaveTiDBSafePoint(ts ports.Timestamp) { w.pd.SaveSafePoint(ts) }
