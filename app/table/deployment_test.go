package table_test

import (
	"testing"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/tests/support/tablemodel"
)

func TestDeploymentUnderFaults(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, _ *app.Client) {
		tablemodel.Run(w, func(name string) *app.Client { return w.Client(name) })
	})
}
