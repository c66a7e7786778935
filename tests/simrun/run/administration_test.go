package run

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/load"
)

// TestAdministration: while ranges are split, deleted, destroyed and flashed back, and garbage is collected, nothing is
// lost next to them, and what comes too late for the collector is refused. Each job is done in some run.
func TestAdministration(t *testing.T) {
	var done [load.NumAdminJobs]int
	rounds, held, waits := 0, 0, 0
	for seed := range uint64(6) {
		r := administer(adminSeeds*seed+5, nil)
		require.Empty(t, r.wrong, "seed %d", seed)
		for job, n := range r.done {
			done[job] += n
		}
		rounds, held, waits = rounds+r.rounds, held+r.held, waits+r.quota.waits
	}
	require.NotZero(t, rounds)
	require.NotZero(t, held, "a snapshot is held")
	require.NotZero(t, waits, "calls wait for tokens")
	for job, n := range done {
		require.NotZero(t, n, load.AdminJob(job))
		t.Logf("%s: %d", load.AdminJob(job), n)
	}
}

// TestFlashbackOfMergedRegion: a region that is merged while a flashback prepares its parts has one lock, which the end
// of the flashback removes. In this seed the collector met a second one.
func TestFlashbackOfMergedRegion(t *testing.T) {
	require.Empty(t, administer(7037, nil).wrong)
}

// TestFlashbackBesideAPreparedMerge: no region is merged into one that a flashback has closed. In this seed that left
// the flashback two locks in one region.
func TestFlashbackBesideAPreparedMerge(t *testing.T) {
	require.Empty(t, administer(1485, nil).wrong)
}
