package sim

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// PD keeps its old record of a leaderless region, because only leaders report to PD.
func TestPDKeepsLeaderlessRegions(t *testing.T) {
	s := newHarness(t, rawConfig(Boring{}, 0, "m"))
	all := ports.Query{Kind: ports.QueryRegions, Limit: 9}
	before := s.query(all).Regions
	s.w.Isolate(1)
	s.w.Isolate(2)
	s.w.Isolate(3)
	s.w.Crash(before[0].Peers[0].Store)
	s.w.SetStoreRecord(2, StoreRecord{}) // PD is brought up to date
	require.Zero(t, s.w.Regions()[0].Leader)
	require.Equal(t, before, s.query(all).Regions)
}

// Changes during a PD outage are reported after it. The new PD leader starts with the data that it had received as a
// follower, possibly without region leaders.
func TestPDCatchesUpAfterRestart(t *testing.T) {
	all := ports.Query{Kind: ports.QueryRegions, Limit: 9}
	for _, blank := range []int{0, 1} {
		s := newHarness(t, rawConfig(Boring{}, FaultsOf(FaultBlankPD)))
		s.w.LagPD(ports.Forever)
		require.True(t, s.w.Split([]byte("m")))
		s.drain()
		s.w.RestartPD(ports.Forever)
		require.True(t, s.w.Split([]byte("f")))
		s.drain()
		s.w.kernel.Chooser = choiceMap{SiteBlankPD: {blank}}
		s.w.ResumePD()
		old := s.query(all).Regions
		require.Len(t, old, 1, "a follower that lagged leads now")
		require.Equal(t, blank == 1, old[0].Leader == 0)
		s.drain()
		require.Len(t, s.query(all).Regions, 3)
	}
}

// PD drops a region's record when another reported region overlaps it.
func TestPDDropsOverlappedRegions(t *testing.T) {
	s := newHarness(t, rawConfig(Boring{}, 0, "m"))
	low, high := s.w.regions.Ordered[0], s.w.regions.Ordered[1]
	low.Leader = 0
	high.Range.Start = []byte("f")
	s.w.regions.Change(high)
	s.w.pd.Learn()
	require.Equal(t, []ports.Region{high.Region}, s.w.pd.Known().All())
}

// Incremental reports give PD the same records as full reports from every leader would.
func TestReportsOfChangesAreComplete(t *testing.T) {
	for seed := range uint64(20) {
		w, err := New(Config{Seed: seed, Stores: 4, Faults: AllFaults &^ FaultsOf(FaultRestartPD), Splits: [][]byte{
			[]byte("b"), []byte("c"), []byte("d"), []byte("e"), []byte("f"), []byte("g"), []byte("h"),
		}})
		require.NoError(t, err)
		model := w.pd.Known().All()
		for _, key := range []string{"a", "b1", "b2", "c1", "d3", "e3", "f5", "f6", "g"} {
			w.engine.PutLock([]byte(key), mvcc.Lock{})
		}
		for range 1500 {
			w.Step()
			if w.pd.Serves() {
				w.pd.Learn()
				model = reportAll(w, model)
				require.Equal(t, model, w.pd.Known().All(), "seed %d at %d", seed, w.Now())
			}
		}
		w.Close()
	}
}

// reportAll returns the records of PD after every region that has a leader was reported.
func reportAll(w *World, last []ports.Region) []ports.Region {
	var list []ports.Region
	for _, r := range w.regions.Ordered {
		if _, led := w.regions.Serving(r); led {
			list = append(list, r.Region)
		}
	}
	fresh := list
	for _, old := range last {
		if !slices.ContainsFunc(fresh, func(r ports.Region) bool { return r.Range.Overlaps(old.Range) }) {
			list = append(list, old)
		}
	}
	slices.SortFunc(list, func(a, b ports.Region) int { return bytes.Compare(a.Range.Start, b.Range.Start) })
	return list
}
