package calls

import (
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/ports"
)

// RegionChanges are the faults under which every call must succeed.
const RegionChanges = sim.FaultSet(1<<sim.FaultSplit | 1<<sim.FaultMerge | 1<<sim.FaultTransfer)

// Simulated returns a target on the simulator that lacks Open and WithTimeout, the configuration of its cluster, and
// the options of its clients. Call [InstallPlugin] for the cluster.
func Simulated(raw, keyspace bool) (*Target, sim.Config, []app.ClientOption) {
	t := &Target{
		Raw: raw, Keyspace: keyspace, Plugin: pluginName, TiFlash: true,
		Plan: query.Plan{Kind: query.PlanDAG, Data: []byte(sim.PlanAscending)},
		Rows: func(data []byte) (int, error) {
			pairs, err := sim.PlanPairs(data)
			return len(pairs), err
		},
	}
	if !keyspace {
		return t, sim.Config{API: sim.APIV1, RawKeys: raw, TiFlash: 1}, nil
	}
	cfg := sim.Config{API: sim.APIV2, TiFlash: 1, Keyspaces: []ports.Keyspace{{ID: 0xFF, Name: "ranges"}}}
	return t, cfg, []app.ClientOption{app.WithKeyspace("ranges")}
}

const pluginName = "count"

// InstallPlugin installs the plug-in of a simulated target.
func InstallPlugin(w *sim.World) {
	w.InstallPlugin(pluginName, func(pairs []ports.Pair, _ []byte) ([]byte, error) {
		return make([]byte, len(pairs)), nil
	})
}
