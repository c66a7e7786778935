package scenarios_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// sized returns the number of seeds or the amount of data for a test: full, or short with the flag -short.
func sized[T any](full, short T) T {
	if testing.Short() {
		return short
	}
	return full
}

// run runs a scenario once under simtest, in virtual time. The scenario injects its own faults.
func run(t *testing.T, cfg sim.Config, test simtest.Test) {
	t.Helper()
	runSeed(t, cfg, 0, test)
}

func runSeed(t *testing.T, cfg sim.Config, seed uint64, test simtest.Test) {
	t.Helper()
	for _, f := range simtest.Try(t, cfg, seed, test).Failures {
		t.Error(f)
	}
}

// runOnTwoRegions is like [run] on a cluster with two regions that meet at "m".
func runOnTwoRegions(t *testing.T, test func(ctx context.Context, w *simtest.World, db *app.Client)) {
	t.Helper()
	runSeed(t, sim.Config{Splits: keyList("m")}, 1, func(w *simtest.World, db *app.Client) { test(w.Context(), w, db) })
}

// runTask runs f as the only initial task of a new world, in virtual time, and then closes f's client. The client is
// named "client" in scripts and traces.
func runTask(
	t require.TestingT, cfg sim.Config,
	f func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World), opts ...app.ClientOption,
) {
	w, err := sim.New(cfg)
	require.NoError(t, err)
	defer w.Close()
	db, _, err := embed.Tasks(w, "client", cfg.Seed, opts...)
	require.NoError(t, err)
	done := false
	w.Go("test", func(task *sim.Task) {
		ctx, cancel := embed.Context(w, 100*time.Hour)
		defer cancel()
		f(ctx, db, task, w)
		require.NoError(t, db.Close(ctx))
		done = true
	})
	w.Run(w.Now().Add(100*time.Hour), func() bool { return done })
	require.True(t, done)
}

// runOnWall runs a scenario on [embed.Open] in a synctest bubble, so time is virtual. Unlike [run], it has no checkers,
// and the scenario can set its own chooser.
func runOnWall(t *testing.T, cfg sim.Config, test func(*testing.T, *sim.Wall, *tikvx.Client)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		db, wall, err := embed.Open(cfg)
		require.NoError(t, err)
		defer func() { require.NoError(t, db.Close(t.Context())) }()
		test(t, wall, db)
	})
}

// openWall opens a cluster in real time. The cluster is closed when the test ends.
func openWall(t *testing.T, config sim.Config) (*app.Client, *sim.Wall) {
	db, wall, err := embed.Open(config)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close(context.Background())) })
	return db, wall
}

func b(s string) []byte { return []byte(s) }
