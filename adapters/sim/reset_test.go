package sim_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

func TestRandomFaultsFollowSetFaultsAndRepair(t *testing.T) {
	w, err := sim.New(sim.Config{Chooser: sim.Boring{}})
	require.NoError(t, err)
	transfers := func() uint64 {
		before := w.Counts()[sim.FaultTransfer]
		w.Run(w.Now().Add(time.Minute), nil)
		return w.Counts()[sim.FaultTransfer] - before
	}
	class := sim.FaultsOf(sim.FaultTransfer)
	for range 2 {
		for range 5 { // switching often does not multiply the rate
			w.SetFaults(0, nil)
			w.SetFaults(class, sim.NewSeeded(1, class))
		}
		require.InDelta(t, 180, transfers(), 60)
		require.NoError(t, w.Script("busy"))
		w.Crash(1)
		w.Repair()
		require.Zero(t, transfers())
		require.Empty(t, w.ScriptLines())
		require.Zero(t, w.StoreStatus(1))
	}
	w.Heal()
	w.SetFaults(class, nil)
	require.Zero(t, w.Faults())
	require.Zero(t, transfers())
}

func TestRestoredRegionsHaveTheFirstBoundariesAndReachPD(t *testing.T) {
	for seed := range uint64(20) {
		w, err := sim.New(sim.Config{
			Seed: seed, Stores: 5, RawKeys: true, Splits: [][]byte{[]byte("m")}, Faults: sim.AllFaults,
			Disturbance: 20 * time.Millisecond,
		})
		require.NoError(t, err)
		for _, key := range "abcxyz" {
			w.Engine().Raw(1).Put(&ports.RawPutRequest{Key: []byte(string(key))}, &ports.RawWriteReply{})
		}
		w.Run(w.Now().Add(5*time.Second), nil)
		w.Repair()
		require.True(t, w.Run(w.Now().Add(15*time.Second), w.RestoreRegions), seed)
		w.DeleteAll()
		w.Run(w.Now().Add(time.Minute), nil)
		require.Zero(t, w.Engine().RawLen())
		var ends []string
		for _, r := range w.Regions() {
			reported, _ := w.ReportedRange(r.ID)
			require.Equal(t, r.Range, reported, seed)
			ends = append(ends, string(r.Range.End))
		}
		require.Equal(t, []string{"m", ""}, ends, seed)
	}
}
