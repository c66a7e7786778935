package drive

import "github.com/tikvx/tikvx/core/sm"

// Usage is a snapshot of the resources that a driver holds.
type Usage struct {
	// Operations is the number of running operations, including those that continue in the background.
	Operations int
	// Regions and Txns are the numbers of entries in the region cache and in the transaction status cache.
	Regions, Txns int
	// Cleaning is the number of finished transactions whose locks are being resolved in the background after reads met
	// them.
	Cleaning int
}

// Views returns the current snapshot of the tables' published state. It is immutable.
func (d *Driver) Views() *sm.Views { return &d.views.Load().Views }

// Usage returns the driver's current resource usage. It is safe for concurrent use.
func (d *Driver) Usage() Usage {
	v := d.views.Load()
	return Usage{Operations: int(d.activeOps.Load()), Regions: v.RegionCount, Txns: v.TxnCount, Cleaning: v.Cleaning}
}
