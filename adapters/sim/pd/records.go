package pd

import (
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/ports"
)

// knowledge is a state of PD from which it can answer.
type knowledge struct {
	regions Regions
	stores  []ports.Store
}

// Known returns the records of regions that PD's leader has.
func (d *Driver) Known() Regions { return d.known[len(d.known)-1].regions }

// remembered bounds how old an answer can be.
const remembered = 5

// Hear implements [region.PD]: it brings PD up to date some time later.
func (d *Driver) Hear() {
	if d.reporting {
		return
	}
	d.reporting = true
	d.After(d.Now()+kernel.HeartbeatTime*ports.Instant(1+d.Choose(choose.SiteDelay, 16)), d.Learn)
}

// Learn brings PD up to date.
func (d *Driver) Learn() {
	d.reporting = false
	k := knowledge{stores: d.registered()}
	if n := len(d.known); n > 0 {
		k.regions = d.known[n-1].regions
	}
	if d.Serves() {
		k.regions = d.hear(k.regions, d.Regions.Reported())
	}
	d.remember(k)
}

// hear returns the records of PD after reports, and forgets the buckets of regions that are gone. Those that are there
// keep theirs, even with other bounds (PD: pkg/core/region.go: Inherit).
func (d *Driver) hear(known Regions, reported []ports.Region) Regions {
	known, gone := known.Report(reported)
	for _, id := range gone {
		delete(d.buckets, id)
		delete(d.present, id)
	}
	for i := range reported {
		d.present[reported[i].ID] = true
	}
	return known
}

// succeed makes another member of PD its leader after a restart. It has what it received as a follower, which may be
// old, and, if it has loaded its records from disk, no leaders (PD: pkg/syncer/client.go,
// pkg/storage/region_storage.go). Leaders of regions reconnect and send their heartbeats soon.
func (d *Driver) succeed() {
	regions := d.Known()
	if d.lagging != nil {
		regions = d.lagging.regions
	}
	records := regions.All()
	if d.Choice(choose.SiteBlankPD, 2) == 1 {
		for i := range records {
			records[i].Leader = 0
		}
		d.Count(choose.FaultBlankPD)
	}
	d.Begin(records)
	for _, r := range d.Regions.Ordered {
		d.Regions.Change(r)
	}
}

// remember adds a state of PD to those that answers can come from.
func (d *Driver) remember(k knowledge) {
	if len(d.known) == remembered {
		d.known = slices.Delete(d.known, 0, 1)
	}
	d.known = append(d.known, k)
}

// Begin lets PD have these records of regions, and of the buckets only those that belong to them.
func (d *Driver) Begin(records []ports.Region) {
	buckets := d.buckets
	d.present, d.buckets = map[ports.RegionID]bool{}, map[ports.RegionID]*ports.Buckets{}
	k := d.known[len(d.known)-1]
	k.regions = d.hear(Regions{}, records)
	d.remember(k)
	for id, b := range buckets {
		if d.present[id] {
			d.buckets[id] = b
		}
	}
}

// Record returns what PD knows of a region, nil if nothing. The record is mostly where the region is now.
func (d *Driver) Record(id ports.RegionID) *ports.Region {
	if r := d.Regions.ByID[id]; r != nil {
		if found := d.Known().Find(r.Range.Start); len(found) > 0 && found[0].ID == id {
			return &found[0]
		}
	}
	return d.Known().ByID(id)
}
