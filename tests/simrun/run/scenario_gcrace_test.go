package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestCompetingGCWorkersRespectBarriers uses a PD without the GC states API. No safe point may pass a barrier and no
// read may miss a version, while GC workers compete and crash and PD is upgraded.
func TestCompetingGCWorkersRespectBarriers(t *testing.T) {
	var rounds, barriers, refused, crashes, upgrades int
	for seed := range sized[uint64](12, 6) {
		r := runGCRaceScenario(gcRaceSeeds*seed+6, nil, &tripleCounter{})
		require.Empty(t, r.violations, "seed %d", seed)
		rounds, barriers, refused, crashes = rounds+r.rounds, barriers+r.barriers, refused+r.rejected, crashes+r.crashes
		if r.upgraded {
			upgrades++
		}
	}
	for name, n := range map[string]int{
		"rounds": rounds, "barriers": barriers, "refused barriers": refused, "crashes": crashes, "upgrades": upgrades,
	} {
		require.NotZero(t, n, name)
		t.Logf("%s: %d", name, n)
	}
}
