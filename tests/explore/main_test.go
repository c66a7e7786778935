package main

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/explore"
	"github.com/tikvx/tikvx/adapters/sim/explore/ledger"
)

func TestPartsAreBalancedAndCoverEachConfigurationOnce(t *testing.T) {
	rows, err := ledger.Read("../../adapters/sim/explore/testdata/states.tsv")
	require.NoError(t, err)
	var names []string
	states := make([]int, parts)
	for i := range parts {
		configs, err := selectPart(explore.Configurations(false), rows, i+1)
		require.NoError(t, err)
		for _, c := range configs {
			names = append(names, c.Name)
			states[i] += rows.States(c.Name)
		}
	}
	require.Equal(t, slices.Sorted(slices.Values(rows.Names())), slices.Sorted(slices.Values(names)))
	require.InEpsilon(t, slices.Min(states), slices.Max(states), 0.01)
	require.ErrorContains(t, run(options{part: parts + 1}), "no part 8")
}

func TestRunReportsAndUpdatesEveryDifferingCount(t *testing.T) {
	const name = "serializable: causal rival: calm"
	o := options{only: name, table: filepath.Join(t.TempDir(), "states.tsv")}
	require.NoError(t, os.WriteFile(o.table, []byte(name+"\t1\t1\t0\t\n"+name+", polling\t2\t1\t0\t\n"), 0o644))
	err := run(o)
	require.Regexp(t, `calm: \d+ states and \d+ ends, the table says 1`, err)
	require.Regexp(t, `polling: \d+ states and \d+ ends, the table says 2`, err)
	o.update = true
	require.ErrorContains(t, run(o), "say why")
	o.why = "another\trule"
	require.NoError(t, run(o))
	o.update = false
	require.NoError(t, run(o))
}

func TestOnlyASmallGrowthOfStatesIsAccepted(t *testing.T) {
	rows, err := ledger.Parse("calm\t100\t3\t0\t\n")
	require.NoError(t, err)
	for found, accepted := range map[struct{ states, ends int }]bool{
		{100, 3}: true, {124, 3}: true, {125, 3}: false, {99, 3}: false, {100, 2}: false, {101, 4}: false,
	} {
		c := counts{rows: rows}
		c.record("calm", found.states, found.ends)
		require.Equal(t, accepted, c.err == nil, "%+v: %v", found, c.err)
	}
	c := counts{rows: rows, options: options{update: true, why: "a rule"}, path: filepath.Join(t.TempDir(), "states.tsv")}
	c.record("calm", 101, 3)
	require.NoError(t, c.err)
	require.Equal(t, 101, rows.States("calm"))
}
