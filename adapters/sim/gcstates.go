package sim

import "github.com/tikvx/tikvx/ports"

// SetGCStates gives PD the GC states of its master branch, as an upgrade does, or takes them away, as when a member of
// release 8.5 becomes the leader. Safe points and barriers stay. See [Config.NoGCStates].
func (w *World) SetGCStates(present bool) { w.pd.SetGCStates(present) }

// GCStatesWritten reports whether PD has changed a GC state. From then on no client may publish a txn safe point in
// PD's etcd.
func (w *World) GCStatesWritten() bool { return w.pd.Revised() }

// SetTiDBMinStartTS lets a TiDB server report the start timestamp of its oldest transaction, which holds garbage
// collection back. 0 removes the report.
func (w *World) SetTiDBMinStartTS(ts ports.Timestamp) { w.pd.SetMinStartTS(ts) }

// SaveTiDBSafePoint lets the collector of a TiDB 8.5 publish its safe point in PD's etcd. It does not look at the
// former one, which may be greater.
func (w *World) SaveTiDBSafePoint(ts ports.Timestamp) { w.pd.SaveSafePoint(ts) }
