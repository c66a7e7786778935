package client_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestDeleteRangeReleasesLocksInTheLeadersMemory(t *testing.T) {
	inMemory := sim.ChooserFunc(func(site sim.Site, _ int) int {
		if site == sim.SiteKeep {
			return 1
		}
		return 0
	})
	cfg := sim.Config{Splits: keyList("m"), Faults: sim.FaultsOf(sim.FaultLostLock), Chooser: inMemory}
	runOnWall(t, cfg, func(t *testing.T, wall *sim.Wall, db *tikvx.Client) {
		for _, keys := range [][]string{{"b", "d", "n"}, {"c", "z"}} {
			tx, err := db.Begin(t.Context(), tikvx.Pessimistic())
			require.NoError(t, err)
			require.NoError(t, lockKeys(t.Context(), tx, keys...))
			defer func() { require.NoError(t, tx.Rollback(t.Context())) }()
		}
		_, err := db.Admin().DeleteRange(t.Context(), tikvx.KeyRange{Start: b("a"), End: b("x")})
		require.NoError(t, err)
		locks := 0
		wall.Do(func(s *sim.World) { locks = len(s.Locks()) })
		require.Equal(t, 1, locks, "the lock outside of the range")
	})
}

func fillDisks(w *simtest.World) {
	w.Do(func(s *sim.World) {
		s.SetDisk(1, sim.DiskAlmostFull)
		s.SetDisk(2, sim.DiskAlmostFull)
		s.SetDisk(3, sim.DiskAlmostFull)
	})
}

func TestDeleteRangeOnAlmostFullDisks(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "a", "1", "b", "2")
		fillDisks(w)
		_, err := db.DeleteRange(w.Context(), tikvx.KeyRange{})
		require.ErrorContains(w, err, "disk full")
		report, err := db.DeleteRange(w.Context(), tikvx.KeyRange{}, tikvx.DeleteOnFullDisk())
		w.NoErr(err)
		require.Equal(w, 2, report.Items)
	})
}
