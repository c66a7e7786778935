package client_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestLongKeyspaceNameIsMisuseAndTakenOneIsRejected(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		name := strings.Repeat("k", 20)
		_, err := db.Admin().CreateKeyspace(w.Context(), name+"k")
		require.ErrorIs(w, err, tikvx.ErrMisuse)
		_, err = db.Admin().CreateKeyspace(w.Context(), name)
		w.NoErr(err)
		_, err = db.Admin().CreateKeyspace(w.Context(), name)
		require.ErrorIs(w, err, tikvx.ErrRejected)
	})
}
