package region

import (
	"bytes"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// Late is a peer that does not have what its leader has. A region without any has an empty list, so that others pay
// nothing for it.
//
// Data is one engine, and what a leader has executed is there at once. A peer that falls behind keeps a copy of it
// instead: the log is not simulated, only its end.
type Late struct {
	Peer  ports.PeerID
	Stage lateStage
	// view, seen and safe are the data, the region and the safe timestamp at which a peer that is behind has stopped;
	// Missed counts what it has not applied.
	view   *mvcc.Engine
	seen   ports.Region
	safe   ports.Timestamp
	Missed int
	// Cut: it gets no messages from its leader; since is when it got the last one, 0 when it never did.
	Cut   bool
	since ports.Instant
	// after is the peer whose log still has to bring the split from which this one comes.
	after ports.PeerID
	// Waiting are reads that wait for the peer to apply what was committed when they came.
	Waiting []kernel.Event
}

// lateStage says what a peer lacks.
type lateStage uint8

const (
	// lateAbsent: its store has not created it yet.
	lateAbsent lateStage = iota
	// lateEmpty: it waits for a snapshot; lateSnapshot: it applies one.
	lateEmpty
	LateSnapshot
	// LateBehind: it does not apply what its leader has committed.
	LateBehind
)

// awaken brings a new peer into being: its store creates it, it waits for a snapshot, it applies it. The store has to
// be there for each step.
func (g *Groups) awaken(r *Region, peer ports.PeerID, stage lateStage) {
	r.Late = append(r.Late, Late{Peer: peer, Stage: stage})
	g.catchUpLater(r, peer)
}

func (g *Groups) catchUpLater(r *Region, peer ports.PeerID) {
	wait := kernel.HeartbeatTime / 2 * ports.Instant(1+g.Choose(choose.SiteCatchUp, 16))
	g.After(g.Now()+wait, func() { g.CatchUp(r, peer) })
}

func (g *Groups) CatchUp(r *Region, peer ports.PeerID) {
	l := r.Lateness(peer)
	if l == nil {
		return
	}
	p, _ := r.Peer(peer)
	s := g.Stores.Get(p.Store)
	leader, led := g.Serving(r)
	switch {
	case !s.Up || s.Hung || !led || !g.Stores.Reach(leader.Store, p.Store):
	case l.Stage == LateSnapshot:
		g.OnTime(r, peer)
		return
	default:
		l.Stage++
	}
	g.catchUpLater(r, peer)
}

// fallBehind lets a peer apply nothing any more. False: it leads, or is late already.
func (g *Groups) fallBehind(r *Region, peer ports.PeerID, view *mvcc.Engine) bool {
	if peer == r.Leader || r.Lateness(peer) != nil {
		return false
	}
	r.Late = append(r.Late, Late{Peer: peer, Stage: LateBehind, view: view, seen: r.Region, safe: r.Safe.TS})
	g.Note(kernel.NoteBehind, uint64(r.ID), uint64(peer), 0)
	return true
}

// OnTime lets a peer have everything that its leader has, and with it those that were split from it.
func (g *Groups) OnTime(r *Region, peer ports.PeerID) {
	i := slices.IndexFunc(r.Late, func(l Late) bool { return l.Peer == peer })
	if i < 0 {
		return
	}
	l := r.Late[i]
	r.Late = slices.Delete(r.Late, i, i+1)
	g.Note(kernel.NoteReady, uint64(r.ID), uint64(peer), 0)
	g.release(&l)
}

// release lets go what depends on a peer that is late no more: reads go on, whatever they find.
func (g *Groups) release(l *Late) {
	for _, e := range l.Waiting {
		g.Kernel.Add(g.Now()+kernel.ExecuteTime*ports.Instant(1+g.Choose(choose.SiteExecute, 8)), e)
	}
	if l.Stage != LateBehind {
		return
	}
	following := g.following[l.Peer]
	delete(g.following, l.Peer)
	slices.SortFunc(following, func(a, b *Region) int { return bytes.Compare(a.Range.Start, b.Range.Start) })
	for _, r := range following {
		for i := len(r.Late) - 1; i >= 0; i-- {
			if r.Late[i].after == l.Peer {
				g.OnTime(r, r.Late[i].Peer)
			}
		}
	}
}

// dismiss releases the late peers that are members no more.
func (g *Groups) dismiss(r *Region) {
	for i := len(r.Late) - 1; i >= 0; i-- {
		if _, there := r.Peer(r.Late[i].Peer); !there {
			g.OnTime(r, r.Late[i].Peer)
		}
	}
}

// Miss counts a write that peers which are behind do not apply.
func (r *Region) Miss() {
	for i := range r.Late {
		r.Late[i].Missed++
	}
}

// Lateness returns what a peer lacks, nil when it is up to date.
func (r *Region) Lateness(peer ports.PeerID) *Late {
	for i := range r.Late {
		if r.Late[i].Peer == peer {
			return &r.Late[i]
		}
	}
	return nil
}

// Absent reports whether the store of a peer has not created it yet.
func (r *Region) Absent(peer ports.PeerID) bool {
	l := r.Lateness(peer)
	return l != nil && l.Stage == lateAbsent
}

// empty reports whether a peer has no data yet.
func (r *Region) empty(peer ports.PeerID) bool {
	l := r.Lateness(peer)
	return l != nil && l.Stage != LateBehind
}

// eligible reports whether a peer can be made leader: it votes, has data, and lacks none
// (store/peer.rs: ready_to_transfer_leader).
func (r *Region) eligible(p ports.Peer) bool {
	return p.Role != ports.RoleLearner && !p.Witness && r.Lateness(p.ID) == nil
}

// inherit lets a peer of the new region of a split be as late as the one that it was split from.
func (g *Groups) inherit(lower, old *Region, i int) {
	was, is := old.Peers[i].ID, lower.Peers[i].ID
	switch l := old.Lateness(was); {
	case l == nil:
	case l.Stage == LateBehind:
		g.follow(lower, is, was)
	case l.after != 0:
		g.follow(lower, is, l.after)
	default:
		g.awaken(lower, is, l.Stage)
	}
}

// follow lets a peer of a new region be absent until another peer is on time.
func (g *Groups) follow(r *Region, peer, after ports.PeerID) {
	r.Late = append(r.Late, Late{Peer: peer, Stage: lateAbsent, after: after})
	g.following[after] = append(g.following[after], r)
}

// Lag lets the peer on a store apply nothing for a time: it gets the commit index of its leader, and serves stale reads
// from what it has. False: there is no such peer, it leads, or is late already.
func (g *Groups) Lag(id ports.RegionID, on ports.StoreID, d time.Duration) bool {
	r := g.ByID[id]
	if r == nil {
		return false
	}
	p, ok := r.PeerOn(on)
	if !ok || p.Witness || !g.fallBehind(r, p.ID, g.Engine.Clone()) {
		return false
	}
	g.Count(choose.FaultLag)
	g.After(g.Now().Add(d), func() { g.endLag(r, p) })
	return true
}

// endLag lets a peer catch up, unless it is cut off from its leader now.
func (g *Groups) endLag(r *Region, p ports.Peer) {
	leader, ok := r.Leading()
	l := r.Lateness(p.ID)
	if l != nil && ok && !g.Stores.Reach(leader.Store, p.Store) {
		l.Cut = true
		return
	}
	g.OnTime(r, p.ID)
}
