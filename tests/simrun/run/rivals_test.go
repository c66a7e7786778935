package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestRivalCollectors: on a PD without GC states no barrier is passed and no read is incomplete, while collectors
// compete and crash, and PD is upgraded.
func TestRivalCollectors(t *testing.T) {
	var rounds, barriers, refused, crashes, upgrades int
	for seed := range uint64(12) {
		r := compete(rivalSeeds*seed+6, nil, &visits{})
		require.Empty(t, r.wrong, "seed %d", seed)
		rounds, barriers, refused, crashes = rounds+r.rounds, barriers+r.barriers, refused+r.refused, crashes+r.crashes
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
