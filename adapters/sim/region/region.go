package region

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// Region is a Raft group. Consensus itself is not simulated: the leader has every committed entry, and what is applied
// is applied everywhere.
type Region struct {
	// Region is the leader's view; its slices are never changed.
	ports.Region
	// Term counts leaders.
	Term uint64
	// Synced is the instant from which on the leader's store has a max_ts above all that other leaders have served
	// (components/raftstore: store/txn_ext.rs: MaxTsSyncStatus).
	Synced ports.Instant
	// electing: an election is on its way.
	electing bool
	// Recovering: the leader was made one by force, and does nothing yet.
	Recovering bool
	// InFlashback: only flashbacks and reads below FlashbackStart are served.
	InFlashback    bool
	FlashbackStart ports.Timestamp
	// Merging is set while the region becomes part of a neighbour.
	Merging *merger
	// Moving is set while PD moves a peer; Late are the peers that lack something.
	Moving *Mover
	Late   []Late
	Safe   safePoint
	// Cut is when the leader has lost its majority, 0 when it has one; Stalled are requests that wait for one.
	Cut     ports.Instant
	Stalled []kernel.Event
	buckets bucketing
	// changed: its leader has yet to report it to PD.
	changed bool
}

// Extent is what the region holds.
func (r *Region) Extent() mvcc.Extent { return mvcc.Extent{Start: r.Range.Start, End: r.Range.End} }

// extentFor is Extent for a request, whose API says where raw keys have their places (api_v2.rs: encode_raw_key).
func (r *Region) extentFor(hdr *ports.Header) mvcc.Extent {
	return mvcc.Extent{Start: r.Range.Start, End: r.Range.End, EncodedRaw: hdr.API == ports.API2}
}

// Leading returns the leading peer, false when there is none.
func (r *Region) Leading() (ports.Peer, bool) {
	if r.Leader == 0 {
		return ports.Peer{}, false
	}
	return r.Peer(r.Leader)
}

// Serving returns the leading peer, false when there is none, its store does not run, or it has lost its majority.
func (g *Groups) Serving(r *Region) (ports.Peer, bool) {
	leader, ok := r.Leading()
	if !ok {
		return leader, false
	}
	s := g.Stores.Get(leader.Store)
	return leader, s.Up && !s.Hung && r.Cut == 0 && !r.Recovering
}

// Change lets a region be reported.
func (g *Groups) Change(r *Region) {
	if !r.changed {
		r.changed = true
		g.changed = append(g.changed, r)
	}
}

// At returns the index of the region that holds a key of PD's key space.
func (g *Groups) At(key []byte) int {
	return sort.Search(len(g.Ordered), func(i int) bool {
		return bytes.Compare(g.Ordered[i].Range.Start, key) > 0
	}) - 1
}

// Remove takes out the region at an index.
func (g *Groups) Remove(i int) {
	g.unindex(g.Ordered[i])
	g.Ordered = slices.Delete(g.Ordered, i, i+1)
}

// Populate makes the regions of a new cluster. A region has peers on three stores; leaders take turns.
func (g *Groups) Populate(bounds [][]byte) {
	var start []byte
	for i := 0; i <= len(bounds); i++ {
		r := &Region{Term: 1}
		r.Range.Start = start
		if i < len(bounds) {
			r.Range.End = bounds[i]
			start = bounds[i]
		}
		r.ID = ports.RegionID(g.newID())
		r.Epoch = ports.Epoch{ConfVer: 1, Version: 1}
		for p := range min(3, len(g.Stores)) {
			r.Peers = append(r.Peers, ports.Peer{
				ID: ports.PeerID(g.newID()), Store: g.Stores[(i+p)%len(g.Stores)].ID,
			})
		}
		r.Leader = r.Peers[0].ID
		g.Ordered = append(g.Ordered, r)
		g.index(r)
		g.Change(r)
	}
}

// Adopt adds regions as they are, in key order, and reports nothing.
func (g *Groups) Adopt(regions []ports.Region) {
	for i := range regions {
		r := &Region{Region: regions[i], Term: 1}
		g.Ordered = append(g.Ordered, r)
		g.index(r)
	}
}

func (g *Groups) newID() uint64 {
	g.lastID++
	return g.lastID
}

// Split cuts a region, unless it merges or has no leader. The new region takes the lower half, the old one keeps the
// upper; both get the next version (raftstore: store/fsm/apply.rs: exec_batch_split with right_derive, TiKV's
// default), and the new one's leader is on the same store. See [Config.LeftDerive].
func (g *Groups) Split(key []byte) bool {
	i := g.At(key)
	old := g.Ordered[i]
	if bytes.Equal(old.Range.Start, key) || len(key) == 0 || old.Leader == 0 || old.Merging != nil || old.Cut != 0 ||
		old.InFlashback || g.leaderHangs(old) {
		return false
	}
	half := &Region{Term: old.Term, Region: old.Region}
	half.ID = ports.RegionID(g.newID())
	half.Peers = slices.Clone(old.Peers)
	for p := range half.Peers {
		half.Peers[p].ID = ports.PeerID(g.newID())
		if old.Peers[p].ID == old.Leader {
			half.Leader = half.Peers[p].ID
		}
		g.inherit(half, old, p)
	}
	g.inheritMove(half, old)
	old.Epoch.Version++
	half.Epoch.Version++
	old.forgetBuckets()
	at := bytes.Clone(key)
	if g.Config.LeftDerive {
		half.Range.Start, old.Range.End = at, at
		i++
	} else {
		half.Range.End, old.Range.Start = at, at
	}
	g.Ordered = slices.Insert(g.Ordered, i, half)
	g.index(half)
	g.Count(choose.FaultSplit)
	g.Note(kernel.NoteSplit, uint64(old.ID), uint64(half.ID), 0)
	if half.Leader == 0 {
		g.Elect(half)
	}
	g.Change(half)
	g.Report(old)
	return true
}

func (g *Groups) leaderHangs(r *Region) bool {
	leader, ok := r.Leading()
	return ok && g.Stores.Get(leader.Store).Hung
}

// Lead makes a peer the leader of its region.
func (g *Groups) Lead(r *Region, peer ports.PeerID) {
	r.Leader = peer
	r.Term++
	g.CutOff(r, 0)
	g.OnTime(r, peer)
	if g.Severed > 0 || len(r.Late) > 0 {
		var view *mvcc.Engine
		g.separate(r, &view, 0)
	}
	g.syncMaxTS(r)
	r.forgetBuckets()
	g.Note(kernel.NoteLeader, uint64(r.ID), uint64(peer), r.Term)
	g.Report(r)
}

// syncMaxTS lets a new leader fetch a timestamp, because it does not have the newest one that the last leader has
// served; until then, it takes neither async commit nor 1PC (raftstore: store/worker/pd.rs:
// handle_update_max_timestamp).
func (g *Groups) syncMaxTS(r *Region) {
	r.Synced = g.Now() + 16*kernel.TravelTime
	if leader, ok := r.Leading(); ok {
		s := g.Stores.Get(leader.Store)
		s.MaxTS = max(s.MaxTS, g.PD.Last())
	}
}

// Elect lets a region find a leader, after the time that its followers need to notice.
func (g *Groups) Elect(r *Region) {
	if r.electing {
		return
	}
	r.electing = true
	wait := kernel.ElectionTime + kernel.ElectionTime/4*ports.Instant(g.Choose(choose.SiteElection, 8))
	g.After(g.Now()+wait, func() { g.onElection(r) })
}

func (g *Groups) onElection(r *Region) {
	r.electing = false
	if _, led := g.Serving(r); led || g.ByID[r.ID] != r || r.Recovering {
		return
	}
	able := g.candidates(r, r.Peers)
	if len(able) == 0 {
		if r.Cut != 0 {
			g.stepDown(r)
		}
		g.Elect(r)
		return
	}
	g.ForgetLocks(r, false)
	g.Lead(r, able[g.Choose(choose.SiteCandidate, len(able))].ID)
}
