package run

import (
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
	"github.com/tikvx/tikvx/tests/support/dumpmodel"
	"github.com/tikvx/tikvx/tests/support/feedmodel"
	"github.com/tikvx/tikvx/tests/support/tablemodel"
)

func runTables(t *trial) { runModel(t, tablemodel.Run, verdict.Tables) }
func runFeeds(t *trial)  { runModel(t, feedmodel.Run, verdict.Feeds) }
func runDumps(t *trial)  { runModel(t, dumpmodel.Run, verdict.Dumps) }

// runModel runs the model of a package, whose processes faults can kill, and which may run GC. p is its promise.
func runModel(t *trial, model func(*simtest.World, func(string) *app.Client), p verdict.Promise) {
	s := setup{Faults: sim.AllFaults | sim.AppFaults}
	if t.has("keyspace", 2) {
		space := ports.Keyspace{ID: 7, Name: "app", OwnGC: t.has("keyspace's own GC", 2)}
		s.API, s.Keyspaces, t.options = sim.APIV2, []ports.Keyspace{space}, append(t.options, app.WithKeyspace(space.Name))
	}
	t.simulate(s, p, func(w *simtest.World, open opener) {
		model(w, func(name string) *app.Client { return open(name) })
	})
	if t.observer.marks[MarkCollected] > 0 {
		t.Settings = append(t.Settings, "GC")
	}
	if t.Counts[sim.FaultKill] > 0 {
		t.Settings = append(t.Settings, "killed client")
	}
}
