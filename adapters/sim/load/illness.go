package load

import (
	"bytes"
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// Illness is what befalls the store that leads a region, and lasts, unlike most faults of [sim.Config]. The region is
// led by another store then, or will be soon.
type Illness uint8

// The illnesses.
const (
	// LeaderMoved: nothing is ill, only leadership has moved.
	LeaderMoved Illness = iota
	// Hung: the store answers nothing, probes included.
	Hung
	// Stuck: the store takes requests and never answers them, as with a stuck disk, but answers probes.
	Stuck
	// Busy: the store answers ServerIsBusy.
	Busy
	// SwitchedOff: nothing listens at the store's address.
	SwitchedOff
	// Forgotten: the store is off, and PD has no record of it, for a few seconds. Then it is back and leads again.
	Forgotten
	// SplitFromBusy and SplitFromStuck: the region was split away from one that stays on the store.
	SplitFromBusy
	SplitFromStuck
	// StuckSilentPD and BusySilentPD: PD answers nothing either.
	StuckSilentPD
	BusySilentPD
	// PeersMoved: every peer has moved, and the old stores are off. PeersMoving: the same, while callers come.
	PeersMoved
	PeersMoving
	// PeerMovedSilentPD: one peer has moved, and PD answers nothing since.
	PeerMovedSilentPD
	// AnswerLostSilentPD: one request is lost, and PD answers nothing.
	AnswerLostSilentPD
	// Replaced: the store has moved and leads again, and a store of another cluster has its old address.
	Replaced
	numIllnesses
)

// NumIllnesses is the number of illnesses.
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

// SilencesPD reports whether PD answers nothing during the illness, so that no transaction can begin.
func (i Illness) SilencesPD() bool {
	return i == StuckSilentPD || i == BusySilentPD || i == PeerMovedSilentPD || i == AnswerLostSilentPD
}

// IllnessStores is the number of stores that a world needs for every illness.
const IllnessStores = 2 * replicas

const (
	replicas = 3
	// forgottenTime is how long PD has no record of a store.
	forgottenTime = 5 * time.Second
	// movingTime is the pause between two moves of peers.
	movingTime = 100 * time.Millisecond
)

// patient is the region of a key whose leader falls ill.
type patient struct {
	world *sim.World
	key   []byte
	// split is where the region is split, if the illness does that.
	split []byte
	// ill are the stores that serve nothing.
	ill map[ports.StoreID]bool
}

// fall begins an illness. What needs time goes on by itself; callers should come after the time that is returned.
func (p *patient) fall(i Illness) time.Duration {
	w, old := p.world, p.leader()
	if i == SplitFromBusy || i == SplitFromStuck {
		w.Split(p.split)
	}
	if i != Hung {
		p.handOver(old)
	}
	p.ill = map[ports.StoreID]bool{old: true}
	switch i {
	case Hung:
		w.Hang(old)
	case StuckSilentPD:
		p.stick(old, 1<<30)
		w.SilencePD(ports.Forever)
	case Stuck, SplitFromStuck:
		p.stick(old, 1<<30)
	case BusySilentPD:
		w.Overload(old)
		w.SilencePD(ports.Forever)
	case Busy, SplitFromBusy:
		if i == SplitFromBusy && !bytes.Equal(p.split, p.key) {
			p.script("busy store=%d times=%d", old, 1<<30) // unlike Overload, this leaves the store its leaders
			break
		}
		w.Overload(old)
	case SwitchedOff:
		w.Crash(old)
	case Forgotten:
		p.forget(old)
	case PeersMoved, PeersMoving:
		p.ill = map[ports.StoreID]bool{1: true, 2: true, 3: true}
		p.moveAll(1)
		if i == PeersMoved {
			return 10 * time.Second
		}
	case PeerMovedSilentPD:
		w.MovePeer(p.region().ID, old, 2*replicas+1-old)
		w.After(w.Now().Add(time.Second), func() { w.SilencePD(ports.Forever) })
		return 2 * time.Second
	case AnswerLostSilentPD:
		p.ill = nil
		p.stick(p.leader(), 1)
		w.SilencePD(ports.Forever)
	case Replaced:
		p.replace(old)
		p.world.Transfer(p.region().ID, old)
		p.ill = nil
	case LeaderMoved:
		p.ill = nil
	default:
	}
	return 0
}

// region returns the region of the key.
func (p *patient) region() ports.Region {
	for _, r := range p.world.Regions() {
		if r.Range.Contains(p.key) {
			return r
		}
	}
	return ports.Region{}
}

// leader returns the store that leads the region, 0 if none does.
func (p *patient) leader() ports.StoreID {
	r := p.region()
	peer, _ := r.Peer(r.Leader)
	return peer.Store
}

// healthy reports whether the region is led by a store that serves.
func (p *patient) healthy() bool {
	leader := p.leader()
	return leader != 0 && !p.ill[leader]
}

// stick lets a store take requests and not answer them, that many times. It answers probes.
func (p *patient) stick(id ports.StoreID, times int) {
	p.script("lose-request store=%d times=%d", id, times)
}

func (p *patient) script(format string, args ...any) {
	if err := p.world.Script(fmt.Sprintf(format, args...)); err != nil {
		panic(err)
	}
}

// handOver lets another store lead the region than the given one.
func (p *patient) handOver(old ports.StoreID) {
	r := p.region()
	for _, peer := range r.Peers {
		if p.leader() == old {
			p.world.Transfer(r.ID, peer.Store)
		}
	}
}

// forget switches a store off and lets PD forget it for a while.
func (p *patient) forget(id ports.StoreID) {
	w := p.world
	w.Crash(id)
	w.SetStoreRecord(id, sim.StoreRecord{Unknown: true})
	w.After(w.Now().Add(forgottenTime), func() {
		w.SetStoreRecord(id, sim.StoreRecord{})
		w.Restart(id, "")
		w.Transfer(p.region().ID, id)
		p.ill = nil
	})
}

// replace restarts a store at another address, and lets a store of another cluster have the old one.
func (p *patient) replace(id ports.StoreID) {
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

// moveAll moves the peers of the region, one after the other, to stores on which it has none, and then switches the
// first stores off.
func (p *patient) moveAll(from ports.StoreID) {
	w := p.world
	if from > replicas {
		for id := ports.StoreID(1); id <= replicas; id++ {
			w.Crash(id)
		}
		return
	}
	r := p.region()
	if _, there := r.PeerOn(from); !there && len(r.Peers) == replicas {
		from++
	} else {
		w.MovePeer(r.ID, from, from+replicas)
	}
	w.After(w.Now().Add(movingTime), func() { p.moveAll(from) })
}
