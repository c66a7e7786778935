package client_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
)

// runOnWall runs a scenario in virtual time without the checkers of [run], so that it can bring its own chooser.
func runOnWall(t *testing.T, cfg sim.Config, test func(*testing.T, *sim.Wall, *tikvx.Client)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		db, wall, err := embed.Open(cfg)
		require.NoError(t, err)
		defer func() { require.NoError(t, db.Close(t.Context())) }()
		test(t, wall, db)
	})
}
