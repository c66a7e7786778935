package sim_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
)

// Each kind of chooser drives a world that has faults but no workload.
func TestChoosersStayInBounds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		choosers := []sim.Chooser{
			sim.ChooserFunc(func(site sim.Site, n int) int { return rapid.IntRange(0, n-1).Draw(t, site.String()) }),
			sim.NewBytes(rapid.SliceOf(rapid.Byte()).Draw(t, "bytes")),
			sim.NewPCT(rapid.Uint64().Draw(t, "seed"), 5, 50, sim.AllFaults),
			sim.NewExhaustive(sim.Bounds{}),
		}
		for _, c := range choosers {
			w, err := sim.New(sim.Config{Chooser: c, Faults: sim.AllFaults})
			require.NoError(t, err)
			for range 30 {
				w.Step()
			}
			w.Close()
		}
	})
}
