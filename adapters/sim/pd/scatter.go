package pd

import (
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/ports"
)

// operator is a scatter of one region that runs (PD: pkg/schedule/scatter): another peer shall lead, or a peer moves to
// a store that has none.
type operator struct {
	epoch ports.Epoch
	group string
	// moves: it runs as long as the region's peers move.
	moves bool
}

// scatter begins to spread regions, as far as PD has records of them. A single region without a record is refused,
// several are reported as failed, as is one without a leader, with too few peers, with an operator for another
// purpose, or that is hot (PD: pkg/schedule/scatter/region_scatterer.go: ScatterRegionsByID, scatterWithOptions).
func (d *Driver) scatter(req *ports.AdminRequest, a *ports.AdminReply) {
	if len(req.Regions) == 0 || len(req.Regions) == 1 && d.Record(req.Regions[0]) == nil {
		refused(a, ports.AdminRefusedNoRegion)
		return
	}
	known := false
	for _, id := range req.Regions {
		r := d.Record(id)
		known = known || r != nil
		if r == nil || !d.scatterRegion(r, req.Group) {
			a.Failed = append(a.Failed, id)
		}
	}
	if !known {
		refused(a, ports.AdminRefusedOther)
	}
}

// scatterRegion lets a region begin, and reports whether PD has nothing against it. Choice 0 is that it lies well
// already, as most regions do. PD judges by its record; that the region has gone since, or has lost its leader, only
// keeps it from moving.
func (d *Driver) scatterRegion(record *ports.Region, group string) bool {
	r := d.Regions.ByID[record.ID]
	switch running := d.scattering(record.ID); {
	case len(record.Peers) < d.config.MaxReplicas:
		return false
	case running != nil:
		return running.group == group && running.epoch == record.Epoch
	case record.Leader == 0, d.Now() < d.hotUntil[record.ID]:
		return false
	case r == nil || r.Leader == 0:
		return true
	case r.Moving != nil || r.Merging != nil:
		return false
	}
	at := slices.IndexFunc(r.Peers, func(p ports.Peer) bool { return p.ID == r.Leader })
	next := r.Peers[(at+1)%len(r.Peers)].Store
	vacant := d.Regions.Vacant(r, next)
	vacant = vacant[:len(vacant)-1]
	choice := d.Choose(choose.SiteScatter, len(r.Peers)+len(vacant))
	op := &operator{epoch: record.Epoch, group: group, moves: choice >= len(r.Peers)}
	switch {
	case choice == 0:
		return true
	case op.moves:
		if !d.Regions.MovePeer(r.ID, next, vacant[choice-len(r.Peers)]) {
			return true
		}
	default:
		to := r.Peers[(at+choice)%len(r.Peers)].Store
		d.After(d.Now()+kernel.OperatorTime*ports.Instant(1+d.Choose(choose.SiteDelay, 16)), func() {
			delete(d.operators, r.ID)
			d.Regions.Transfer(r.ID, to)
		})
	}
	d.operators[r.ID] = op
	return true
}

// Written makes a region hot for [Config].HotTime. PD keeps its statistics by region id, so that only one part of a
// split stays hot (PD: pkg/statistics/hot_peer_cache.go).
func (d *Driver) Written(id ports.RegionID) { d.hotUntil[id] = d.Now().Add(d.config.HotTime) }

// scattering returns the operator that scatters a region, nil when there is none, or no more.
func (d *Driver) scattering(id ports.RegionID) *operator {
	op := d.operators[id]
	if r := d.Regions.ByID[id]; op != nil && op.moves && (r == nil || r.Moving == nil) {
		delete(d.operators, id)
		return nil
	}
	return op
}

// tellScattering says whether the operator of a region is a scatter that runs; for one without an operator PD says that
// it was not found, which is the same to a client (PD: server/grpc_service.go: GetOperator).
func (d *Driver) tellScattering(req *ports.AdminRequest, a *ports.AdminReply) {
	a.Scattering = d.scattering(req.Region) != nil
}
