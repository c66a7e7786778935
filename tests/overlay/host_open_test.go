//go:build overlay

package overlay

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

func TestOpenTakesTheProgramsOptions(t *testing.T) {
	cfg := sim.Config{Keyspaces: []ports.Keyspace{{ID: 1, Name: "shop"}}}
	requirePasses(t, cfg, 1, func(w *simtest.World) {
		w.Do(func(c *sim.World) { c.SetResourceGroup(ports.ResourceGroup{Name: "shop"}) })
		inHost(w, "shop", func() {
			db, err := tikvx.Open(context.Background(), nil, tikvx.WithKeyspace("shop"), tikvx.WithResourceGroup("shop"),
				tikvx.WithTLS(tikvx.TLS{CA: "missing.pem"}), tikvx.WithCompression(), tikvx.WithForwarding())
			w.NoErr(err)
			require.Equal(w, "shop", db.Keyspace())
			require.ErrorIs(w, errorOf(tikvx.Open(context.Background(), nil, tikvx.WithDefaultTimeout(-1))), tikvx.ErrMisuse)
		})
		db, err := tikvx.Open(w.Context(), nil, tikvx.WithKeyspace("shop"))
		w.NoErr(err)
		require.ErrorIs(w, errorOf(db.Get(w.Context(), []byte("k"))), tikvx.ErrNotFound)
	})
	for want, option := range map[string]tikvx.ClientOption{
		"Config.Keyspaces": tikvx.WithKeyspace("other"), "SetResourceGroup": tikvx.WithResourceGroup("other"),
	} {
		failed := trySeeds(t, cfg, 1, func(w *simtest.World) {
			inHost(w, "shop", func() { _, _ = tikvx.Open(context.Background(), nil, option) })
		})
		require.Len(t, failed, 1, want)
		require.Contains(t, failed[0].Failures[0].Text, want)
	}
}
