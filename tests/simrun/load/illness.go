package load

import (
	"bytes"
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// Illness is a lasting fault of the store that leads a region, unlike most faults of [sim.Config], which are transient.
// The region's leadership moves to another store, immediately or soon.
type Illness uint8

// The lasting faults.
const (
	// LeaderMoved only transfers the leadership. All stores stay healthy.
	LeaderMoved Illness = iota
	// Hung makes the store respond to nothing, including probes.
	Hung
	// Stuck makes the store accept requests and never respond, as with a stuck disk. It still responds to probes.
	Stuck
	// Busy makes the store return ServerIsBusy.
	Busy
	// SwitchedOff stops the store, so that nothing listens at its address.
	SwitchedOff
	// Forgotten stops the store and removes its record from PD for a few seconds. The store then restarts and leads again.
	Forgotten
	// SplitFromBusy and SplitFromStuck first split the region from a region that stays on the faulty store.
	SplitFromBusy
	SplitFromStuck
	// StuckSilentPD and BusySilentPD also make PD unresponsive.
	StuckSilentPD
	BusySilentPD
	// PeersMoved moves every peer and stops the old stores. PeersMoving does the same while calls are running.
	PeersMoved
	PeersMoving
	// PeerMovedSilentPD moves one peer and then makes PD unresponsive.
	PeerMovedSilentPD
	// AnswerLostSilentPD drops one request and makes PD unresponsive.
	AnswerLostSilentPD
	// Replaced restarts the store at a new address, where it leads again. A store of another cluster takes its old
	// address.
	Replaced
	numIllnesses
)

// NumIllnesses is the number of [Illness] values.
const NumIllnesses = int(numIllnesses)

var illnessNames = [numIllnesses]string{
	"leader moved", "hung", "stuck at the disk", "busy", "switched off", "forgotten by PD for a while",
	"split away from a busy store", "split away from a stuck store", "stuck while PD is silent", "busy while PD is silent",
	"all peers moved, old stores switched off", "all peers moving", "peer moved away while PD is silent",
	"one answer lost while PD is silent", "replaced by a store of another cluster",
}

// String returns the name.
func (i Illness) String() string {
	if i < numIllnesses {
		return illnessNames[i]
	}
	return "no illness"
}

// SilencesPD reports whether the fault makes PD unresponsive, so that no transaction can begin.
func (i Illness) SilencesPD() bool {
	return i == StuckSilentPD || i == BusySilentPD || i == PeerMovedSilentPD || i == AnswerLostSilentPD
}

// IllnessStores is the number of stores that a world needs to support every [Illness].
const IllnessStores = 2 * replicas

const (
	replicas = 3
	// forgottenTime is how long PD has no record of a store.
	forgottenTime = 5 * time.Second
	// movingTime is the interval between two peer moves.
	movingTime = 100 * time.Millisecond
)

// faultTarget is the region whose leader gets the fault. It is identified by a key.
type faultTarget struct {
	world *sim.World
	key   []byte
	// split is the split key, for faults that split the region.
	split []byte
	// unhealthy is the set of stores that serve no requests.
	unhealthy map[ports.StoreID]bool
}

// inject starts a fault, whose later stages run on timers. It returns how long calls should wait before they start.
func (p *faultTarget) inject(i Illness) time.Duration {
	w, old := p.world, p.leader()
	if i == SplitFromBusy || i == SplitFromStuck {
		w.Split(p.split)
	}
	if i != Hung {
		p.transferLeader(old)
	}
	p.unhealthy = map[ports.StoreID]bool{old: true}
	switch i {
	case Hung:
		w.Hang(old)
	case StuckSilentPD:
		p.dropRequests(old, 1<<30)
		w.SilencePD(ports.Forever)
	case Stuck, SplitFromStuck:
		p.dropRequests(old, 1<<30)
	case BusySilentPD:
		w.Overload(old)
		w.SilencePD(ports.Forever)
	case Busy, SplitFromBusy:
		if i == SplitFromBusy && !bytes.Equal(p.split, p.key) {
			p.script("busy store=%d times=%d", old, 1<<30) // unlike Overload, this does not move the store's leaders
			break
		}
		w.Overload(old)
	case SwitchedOff:
		w.Crash(old)
	case Forgotten:
		p.forget(old)
	case PeersMoved, PeersMoving:
		p.unhealthy = map[ports.StoreID]bool{1: true, 2: true, 3: true}
		p.moveAll(1)
		if i == PeersMoved {
			return 10 * time.Second
		}
	case PeerMovedSilentPD:
		w.MovePeer(p.region().ID, old, 2*replicas+1-old)
		w.After(w.Now().Add(time.Second), func() { w.SilencePD(ports.Forever) })
		return 2 * time.Second
	case AnswerLostSilentPD:
		p.unhealthy = nil
		p.dropRequests(p.leader(), 1)
		w.SilencePD(ports.Forever)
	case Replaced:
		p.replace(old)
		p.world.Transfer(p.region().ID, old)
		p.unhealthy = nil
	case LeaderMoved:
		p.unhealthy = nil
	default:
	}
	return 0
}

// region returns the region of the key.
func (p *faultTarget) region() ports.Region {
	for _, r := range p.world.Regions() {
		if r.Range.Contains(p.key) {
			return r
		}
	}
	return ports.Region{}
}

// leader returns the store that leads the region, 0 if none does.
func (p *faultTarget) leader() ports.StoreID {
	r := p.region()
	peer, _ := r.Peer(r.Leader)
	return peer.Store
}

// healthy reports whether the region's leader is on a healthy store.
func (p *faultTarget) healthy() bool {
	leader := p.leader()
	return leader != 0 && !p.unhealthy[leader]
}

// dropRequests makes a store drop the given number of requests. The store still responds to probes.
func (p *faultTarget) dropRequests(id ports.StoreID, times int) {
	p.script("lose-request store=%d times=%d", id, times)
}

func (p *faultTarget) script(format string, args ...any) {
	if err := p.world.Script(fmt.Sprintf(format, args...)); err != nil {
		panic(err)
	}
}

// transferLeader moves the region's leadership away from the given store.
func (p *faultTarget) transferLeader(old ports.StoreID) {
	r := p.region()
	for _, peer := range r.Peers {
		if p.leader() == old {
			p.world.Transfer(r.ID, peer.Store)
		}
	}
}

// forget stops a store and removes its record from PD for forgottenTime.
func (p *faultTarget) forget(id ports.StoreID) {
	w := p.world
	w.Crash(id)
	w.SetStoreRecord(id, sim.StoreRecord{Unknown: true})
	w.After(w.Now().Add(forgottenTime), func() {
		w.SetStoreRecord(id, sim.StoreRecord{})
		w.Restart(id, "")
		w.Transfer(p.region().ID, id)
		p.unhealthy = nil
	})
}

// replace restarts a store at a new address, and gives the old address to a store of another cluster.
func (p *faultTarget) replace(id ports.StoreID) {
	old := ""
	for _, s := range p.world.Stores() {
		if s.ID == id {
			old = s.Address
		}
	}
	p.world.Crash(id)
	p.world.Restart(id, "new-"+old)
	p.world.Occupy(old)
}

// moveAll moves the region's peers one by one to other stores, and then stops the original stores.
func (p *faultTarget) moveAll(from ports.StoreID) {
	w := p.world
	if from > replicas {
		for id := ports.StoreID(1); id <= replicas; id++ {
			w.Crash(id)
		}
		return
	}
	r := p.region()
	if _, exists := r.PeerOn(from); !exists && len(r.Peers) == replicas {
		from++
	} else {
		w.MovePeer(r.ID, from, from+replicas)
	}
	w.After(w.Now().Add(movingTime), func() { p.moveAll(from) })
}
