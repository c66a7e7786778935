//go:build overlay

package overlay

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

func asProcess(w *simtest.World, _ *app.Client, name string, main func(context.Context, *app.Client) error) {
	w.Process(name, main)
}

func TestProtocolsWithAKillFinish(t *testing.T) {
	for name, protocol := range protocols() {
		if testing.Short() && name != "outbox" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			outcomes, runs := protocol(false, asProcess).search(t, sim.Config{}, searchWithAKill)
			t.Logf("%d runs", runs)
			require.Equal(t, []string{"correct"}, outcomes)
			require.Less(t, runs, 5000)
		})
		if !testing.Short() {
			t.Run(name+" with its bug", func(t *testing.T) {
				outcomes, runs := protocol(true, asProcess).search(t, sim.Config{}, searchWithAKill)
				t.Logf("%d runs", runs)
				require.Contains(t, outcomes, "wrong")
			})
		}
	}
}
