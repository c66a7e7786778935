package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/network"
	"github.com/tikvx/tikvx/adapters/sim/store"
	"github.com/tikvx/tikvx/ports"
)

// disturbLater plans the next disturbance.
func (w *World) disturbLater() {
	if w.kernel.Healed || w.config.Faults&choose.Disturbances == 0 {
		return
	}
	pause := ports.Instant(w.config.Disturbance) / 4 * ports.Instant(1+w.choose(SiteOutage, 7))
	w.After(w.Now()+pause, w.disturb)
}

// disturb lets one of the allowed things happen to the cluster.
func (w *World) disturb() {
	if w.kernel.Healed {
		return
	}
	defer w.disturbLater()
	var allowed [NumFaults]Fault
	n := 0
	for f := range Fault(NumFaults) {
		if choose.Disturbances.Has(f) && w.config.Faults.Has(f) {
			allowed[n] = f
			n++
		}
	}
	i := w.choice(SiteDisturb, n+1)
	if i == 0 {
		return
	}
	switch allowed[i-1] {
	case FaultSplit:
		w.splitSomewhere()
	case FaultTransfer:
		r := w.regions.Ordered[w.choose(SiteVictim, len(w.regions.Ordered))]
		w.Transfer(r.ID, r.Peers[w.choose(SiteCandidate, len(r.Peers))].Store)
	case FaultMerge:
		w.regions.MergeSomewhere()
	case FaultLag:
		w.lagSomewhere()
	case FaultMovePeer:
		w.regions.MovePeerSomewhere()
	case FaultDiskFull:
		w.fillSomewhere()
	case FaultDisconnect, FaultFreeze:
		w.blockSomewhere(allowed[i-1])
	case FaultCrash, FaultMove, FaultHang, FaultPartition, FaultOverload:
		w.strike(allowed[i-1])
	case FaultSilentPD:
		w.SilencePD(w.outage())
	case FaultRestartPD:
		w.RestartPD(w.outage())
	case FaultLagPD:
		w.LagPD(longer * w.outage())
	default:
	}
}

// longer is how much longer lasts what only makes its clients slow, if they wait for it to end.
const longer = 4

// outageTime is how long what a fault takes away is away at least.
const outageTime = 250 * time.Millisecond

func (w *World) outage() time.Duration { return outageTime * time.Duration(1+w.choose(SiteOutage, 8)) }

// maxRegions bounds how far a run is split, unless it begins with so many regions: then their number may double.
const maxRegions = 64

// splitSomewhere cuts a region at a key that it holds.
func (w *World) splitSomewhere() {
	n, first := len(w.regions.Ordered), len(w.config.Splits)+1
	if n >= maxRegions && (first < maxRegions || n >= 2*first) {
		return
	}
	if n, key := w.regions.Stored(); n > 0 {
		w.regions.Split(key(w.choose(SiteSplit, n)))
	}
}

// strike takes a store out for a while, if all are well: a region needs a majority of its peers.
func (w *World) strike(f Fault) {
	for _, s := range w.stores {
		if !s.Up || s.Hung || s.Alone() || s.Overloaded {
			return
		}
	}
	s := w.stores[w.choose(SiteVictim, len(w.stores))]
	lasts := w.outage()
	ends := func() { w.Restart(s.ID, s.Address) }
	switch f {
	case FaultPartition:
		w.Isolate(s.ID)
		w.After(w.Now().Add(w.outage()), func() { w.Rejoin(s.ID) })
		return
	case FaultHang:
		w.Hang(s.ID)
		ends = func() { w.goOn(s) }
	case FaultOverload:
		w.Overload(s.ID)
		ends = func() { w.goOn(s) }
		lasts *= longer
	case FaultMove:
		w.count(FaultMove)
		w.Crash(s.ID)
		ends = func() { w.Restart(s.ID, w.newAddress(s)) }
	default:
		w.Crash(s.ID)
	}
	incarnation := s.Incarnation
	w.After(w.Now().Add(lasts), func() {
		if s.Incarnation == incarnation { // otherwise it has ended already
			ends()
		}
	})
}

// goOn ends whatever keeps a running store from answering.
func (w *World) goOn(s *store.Store) {
	w.Resume(s.ID)
	w.Relieve(s.ID)
}

// newAddress returns an address for a store that moves: one where another store once was, if the chooser wants that.
func (w *World) newAddress(s *store.Store) string {
	var vacant []string
	for _, a := range w.abandoned {
		if !slices.ContainsFunc(w.stores, func(o *store.Store) bool { return o.Address == a }) {
			vacant = append(vacant, a)
		}
	}
	if i := w.choose(SiteVictim, len(vacant)+1); i > 0 {
		return vacant[i-1]
	}
	return fmt.Sprintf("store-%d:%d", s.ID, 20160+s.Incarnation)
}

// lagSomewhere lets a follower fall behind for a while.
func (w *World) lagSomewhere() {
	r := w.regions.Ordered[w.choose(SiteVictim, len(w.regions.Ordered))]
	p := r.Peers[w.choose(SiteCandidate, len(r.Peers))]
	w.Lag(r.ID, p.Store, w.outage())
}

// fillSomewhere lets the disk of a store be full for a while, one at a time.
func (w *World) fillSomewhere() {
	if w.regions.Full > 0 {
		return
	}
	id := w.stores[w.choose(SiteVictim, len(w.stores))].ID
	w.SetDisk(id, DiskAlmostFull+DiskUsage(w.choose(SiteCandidate, 2)))
	w.After(w.Now().Add(w.outage()), func() { w.SetDisk(id, DiskNormal) })
}

// blockSomewhere stops the messages between one client and one store for a while.
func (w *World) blockSomewhere(f Fault) {
	living := w.network.Living()
	if len(living) == 0 {
		return
	}
	c := living[w.choose(SiteVictim, len(living))]
	id := w.stores[w.choose(SiteVictim, len(w.stores))].ID
	way := Way(w.choose(SiteCandidate, network.Ways))
	if f == FaultFreeze {
		w.Freeze(c, id, way, w.outage())
	} else {
		w.Disconnect(c, id, way, w.outage())
	}
}
