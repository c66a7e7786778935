package route

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// TestRegionTableAgainstCells compares the region cache with a model: an array that maps each of a few key ranges
// (cells) to its region.
func TestRegionTableAgainstCells(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) { compareWithModel(t, 8, 40) })
}

// TestRegionTableChunks compares the region cache with the model, using enough regions to fill several chunks.
func TestRegionTableChunks(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) { compareWithModel(t, 6*chunkSize, 8) })
}

func compareWithModel(t *rapid.T, cells, steps int) {
	m := newCellModel(t, cells)
	for range steps {
		m.step()
		m.check()
	}
	// Earlier views must be unchanged.
	for _, v := range m.views {
		m.compare(v.view, v.cells, v.now)
	}
}

// cellModel is the reference model of the region cache. Cell i holds the keys from bound i to bound i+1. The first and
// last bounds are open.
type cellModel struct {
	*harness
	t     *rapid.T
	table *RegionTable
	cells []*cell
	views []cellView
	ids   ports.RegionID
}

type cell struct {
	version ports.RegionVersion
	leader  ports.StoreID
	expiry  ports.Instant
	// unserved means that the leader is marked as unserved. unservedSince is when it was first marked after the
	// region last served a call.
	unserved      bool
	unservedSince ports.Instant
}

// cellView is a view together with its expected, immutable contents.
type cellView struct {
	view  sm.RegionView
	cells []cell
	now   ports.Instant
}

func newCellModel(t *rapid.T, cells int) *cellModel {
	table := &RegionTable{}
	m := &cellModel{harness: newHarness(table), t: t, table: table, cells: make([]*cell, cells), ids: 1}
	m.env.Knobs.RegionTTLJitter = 0
	if cells > 100 {
		// Start with a cache that has gaps. Fill it in key order, as loads do, so that its chunks are full.
		for i := 0; i < cells; i += 2 {
			m.insert(i, i+1, ports.RegionVersion{ID: m.ids, Epoch: ports.Epoch{ConfVer: 1, Version: 1}}, 1)
			m.ids++
		}
	}
	return m
}

func (m *cellModel) bound(i int) []byte {
	if i == 0 || i == len(m.cells) {
		return nil
	}
	return fmt.Appendf(nil, "k%05d", i)
}

func (m *cellModel) step() {
	switch rapid.IntRange(0, 10).Draw(m.t, "action") {
	case 0:
		steps := []time.Duration{time.Second, newerRegionWait, m.env.Knobs.RegionTTL}
		m.now = m.now.Add(rapid.SampledFrom(steps).Draw(m.t, "time"))
	case 1:
		m.fact(ports.FactRegionGone)
	case 2:
		m.fact(ports.FactLeader)
	case 3:
		m.fact(ports.FactStoreAlive)
	case 4:
		m.sweep()
	case 5:
		m.views = append(m.views, cellView{m.table.View(), m.snapshot(), m.now})
	default:
		from := rapid.OneOf(rapid.IntRange(0, len(m.cells)-1), rapid.SampledFrom(m.chunkBorderCells())).Draw(m.t, "from")
		size := rapid.IntRange(1, min(len(m.cells)-from, rapid.SampledFrom([]int{1, 3, len(m.cells)}).Draw(m.t, "most")))
		m.insert(from, from+size.Draw(m.t, "size"), m.anyVersion(), rapid.Uint64Range(0, 2).Draw(m.t, "store"))
	}
}

// chunkBorderCells returns the cells around the chunk boundaries of the initial cache.
func (m *cellModel) chunkBorderCells() []int {
	list := []int{0}
	for i := 2 * chunkSize; i < len(m.cells)-1; i += 2 * chunkSize {
		list = append(list, i-1, i, i+1)
	}
	return list
}

// anyVersion draws a region version close to the cached ones.
func (m *cellModel) anyVersion() ports.RegionVersion {
	small := rapid.Uint64Range(1, 4)
	v := ports.RegionVersion{Epoch: ports.Epoch{ConfVer: small.Draw(m.t, "conf"), Version: small.Draw(m.t, "version")}}
	if c := m.anyCell(); c != nil && rapid.Bool().Draw(m.t, "known") {
		v.ID, v.Epoch.Version = c.version.ID, c.version.Epoch.Version+small.Draw(m.t, "grown")-2
		return v
	}
	m.ids++
	v.ID = m.ids
	return v
}

func (m *cellModel) anyCell() *cell {
	return m.cells[rapid.IntRange(0, len(m.cells)-1).Draw(m.t, "cell")]
}

// insert adds a region as a store would report it, unless a newer region overlaps it and no overlapping region has long
// needed verification. The leader is the peer on the reporting store, or else the first peer.
func (m *cellModel) insert(from, to int, v ports.RegionVersion, store uint64) {
	r := ports.Region{RegionVersion: v, Range: ports.KeyRange{Start: m.bound(from), End: m.bound(to)},
		Peers: []ports.Peer{{ID: 1, Store: 1}, {ID: 2, Store: 2}}}
	m.feed(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{
		Kind: ports.FactEpoch, Key: r.Range.Start, Regions: []ports.Region{r}, Store: ports.StoreID(store)}})
	unverified := slices.ContainsFunc(m.cells[from:to], func(old *cell) bool {
		return old != nil && old.expiry > m.now && old.unservedSince != 0 && old.unservedSince.Add(newerRegionWait) <= m.now
	})
	for _, old := range m.cells[from:to] {
		if old == nil || old.expiry <= m.now || unverified {
			continue
		}
		newer := old.version.Epoch.Version > v.Epoch.Version ||
			old.version.ID == v.ID && old.version.Epoch.ConfVer > v.Epoch.ConfVer
		if newer || old.version == v {
			return
		}
	}
	c := &cell{version: v, leader: ports.StoreID(max(store, 1)), expiry: m.now.Add(m.env.Knobs.RegionTTL)}
	for i := from; i < to; i++ {
		if m.cells[i] != nil {
			m.remove(m.cells[i])
		}
	}
	for i := from; i < to; i++ {
		m.cells[i] = c
	}
}

// remove takes an entry out of all its cells.
func (m *cellModel) remove(old *cell) {
	for i, c := range m.cells {
		if c == old {
			m.cells[i] = nil
		}
	}
}

// fact feeds a fact about a cached entry, or about a version that is not cached.
func (m *cellModel) fact(kind ports.FactKind) {
	at := rapid.IntRange(0, len(m.cells)-1).Draw(m.t, "cell")
	c := m.cells[at]
	f := &ports.Fact{Kind: kind, Key: m.bound(at), Peer: ports.Peer{ID: 2, Store: 2}}
	uncached := rapid.Bool().Draw(m.t, "strange")
	if c != nil {
		f.Region = c.version
	}
	if uncached {
		f.Region.Epoch.ConfVer += 7
	}
	m.feed(ports.Event{Kind: ports.EventLearn, Fact: f})
	if c == nil || uncached {
		return
	}
	// The fact says that peer 2 is the leader, that it has served a call, or that it failed to serve a call.
	switch kind {
	case ports.FactLeader:
		c.leader, c.unserved = 2, false
	case ports.FactStoreAlive:
		c.unservedSince = 0
	default:
		if c.unserved = c.leader == 2; c.unserved && c.unservedSince == 0 {
			c.unservedSince = m.now
		}
	}
}

// sweep renews either every entry or none. In a large cache it renews none, because merging chunks can hide entries
// from a sweep.
func (m *cellModel) sweep() {
	ev := ports.Event{Kind: ports.EventSweep}
	used := len(m.cells) < 100 && rapid.Bool().Draw(m.t, "used")
	if used {
		ev.Marks = []uint64{^uint64(0)}
	}
	m.feed(ev)
	for _, c := range m.cells {
		switch {
		case c == nil:
		case c.expiry <= m.now:
			m.remove(c)
		case used && !c.unserved:
			c.expiry = m.now.Add(m.env.Knobs.RegionTTL)
		}
	}
}

func (m *cellModel) snapshot() []cell {
	list := make([]cell, len(m.cells))
	for i, c := range m.cells {
		if c != nil {
			list[i] = *c
		}
	}
	return list
}

func (m *cellModel) check() {
	m.compare(m.table.View(), m.snapshot(), m.now)
	count, last := 0, []byte(nil)
	slots := map[uint32]bool{}
	for i, c := range m.table.index.chunks {
		require.NotEmpty(m.t, c.regions)
		require.LessOrEqual(m.t, len(c.regions), chunkSize)
		for j, r := range c.regions {
			switch {
			case count > 0 && (len(last) == 0 || bytes.Compare(last, r.Range.Start) > 0):
				m.t.Fatalf("entry %d/%d overlaps the one before", i, j)
			case slots[r.Slot] || r.Slot >= m.table.slots:
				m.t.Fatalf("slot %d of entry %d/%d is not its own", r.Slot, i, j)
			}
			slots[r.Slot] = true
			last = r.Range.End
			count++
		}
	}
	require.Equal(m.t, count, m.table.Len())
	require.Equal(m.t, int(m.table.slots), count+len(m.table.free), "slots are in use or free")
}

// compare looks up every cell by its start and by its end, and compares the results with the model.
func (m *cellModel) compare(view sm.RegionView, cells []cell, now ports.Instant) {
	for i, c := range cells {
		key := m.bound(i)
		for _, r := range []*sm.Region{
			view.Find(key, now), view.Find(append(key, 0), now), view.FindByEnd(m.bound(i+1), now),
		} {
			switch live := c.version.ID != 0 && c.expiry > now; {
			case !live && r == nil:
			case live != (r != nil), r.RegionVersion != c.version, r.Peers[r.Leading].Store != c.leader, r.Expiry != c.expiry:
				m.t.Fatalf("cell %d: %v, want %v", i, r, c)
			}
		}
	}
}
