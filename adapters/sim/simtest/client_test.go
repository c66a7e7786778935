package simtest_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// openAfterSilence opens a client of a keyspace while PD is silent for d. It returns the time that this has taken.
func openAfterSilence(t *testing.T, d time.Duration, keyspace string) (took time.Duration, _ *simtest.Result) {
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 7, Name: "app"}}}
	result := simtest.Try(t, cfg, 1, func(w *simtest.World, _ *app.Client) {
		w.Do(func(world *sim.World) { world.SilencePD(d) })
		defer func(began time.Time) { took = time.Since(began) }(time.Now())
		require.Equal(t, keyspace, w.Client("tenant", app.WithKeyspace(keyspace)).Keyspace())
	})
	return took, result
}

func TestClientOpensAfterAnOutageOfPD(t *testing.T) {
	took, result := openAfterSilence(t, 5*time.Minute, "app")
	require.Empty(t, result.Failures)
	require.GreaterOrEqual(t, took, 5*time.Minute)
}

func TestClientThatCannotOpenFailsTheRun(t *testing.T) {
	_, result := openAfterSilence(t, 24*time.Hour, "app")
	require.NotEmpty(t, result.Failures)
	require.Contains(t, result.Failures[0].Text, "PD did not respond")

	took, result := openAfterSilence(t, 0, "missing")
	require.NotEmpty(t, result.Failures)
	require.Less(t, took, time.Minute)
}
