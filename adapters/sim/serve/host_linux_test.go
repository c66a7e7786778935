package serve_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
)

// The stores listen on PD's host. The test relies on Linux treating all of 127.0.0.0/8 as loopback.
func TestStoresHaveTheHostOfPD(t *testing.T) {
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	stores := w.Stores()
	c, err := serve.Start(w, serve.Config{PD: "127.0.0.2:0"})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	require.Regexp(t, `^127\.0\.0\.2:[1-9]\d*$`, c.PD())
	for _, s := range stores {
		require.Regexp(t, `^127\.0\.0\.2:[1-9]\d*$`, c.Store(s.ID))
	}
}
