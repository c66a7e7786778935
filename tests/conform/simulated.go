package conform

import (
	"strings"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// Configuration returns the configuration of a simulated cluster without failures. It follows a real cluster's
// defaults: PD splits regions at keyspace boundaries, and the store keeps pessimistic locks in memory. raw selects
// RawKV.
func Configuration(raw bool) sim.Config {
	bound := []byte("r\x00\x00\x00")
	if raw {
		bound = mvcc.AppendEncoded(nil, bound)
	}
	return sim.Config{
		RawKeys: raw, Splits: [][]byte{bound}, Chooser: sim.ChooserFunc(defaults), Faults: sim.FaultsOf(sim.FaultLostLock),
		Stores: 1,
	}
}

// Simulated returns a new cluster with [Configuration], and a function that closes it.
func Simulated(raw bool) (*Target, func(), error) { return SimulatedLike("", raw) }

// SimulatedLike is like [Simulated], with a store that behaves like the given version of TiKV: like 8.5.7 for a version
// of 8.5, and otherwise like TiKV's master branch.
func SimulatedLike(version string, raw bool) (*Target, func(), error) {
	config := Configuration(raw)
	config.TiKV85 = IsTiKV85(version)
	return simulate(config)
}

// IsTiKV85 reports whether a store's version is a patch of 8.5.
func IsTiKV85(version string) bool {
	return strings.HasPrefix(strings.TrimPrefix(version, "v"), "8.5.")
}

// SimulatedFeed returns a cluster like the TiKV on which the scripts of the change feed were recorded.
func SimulatedFeed(keyspace bool) (*Target, func(), error) {
	config := Configuration(false)
	config.TiKV85, config.API, config.Epoch = true, sim.APIV1, realTimeMillis
	if keyspace {
		config.API = sim.APIV2
	}
	return simulate(config)
}

func simulate(config sim.Config) (*Target, func(), error) {
	w, err := sim.New(config)
	if err != nil {
		return nil, nil, err
	}
	// Some scripts send requests that crash TiKV unless storage.max-ts.action-on-invalid-update is "error".
	w.OnViolation(func(sim.Violation) {})
	client := w.Client("conform")
	codec := key.Codec{Mode: key.Txn}
	if config.RawKeys {
		codec.Mode = key.Raw
	}
	t := &Target{Name: "sim", Network: client, Placement: client, Timers: client, Codec: codec}
	t.Keyspace = config.API == sim.APIV2
	t.Wait = func(answer <-chan ports.Event) ports.Event {
		for {
			select {
			case ev := <-answer:
				return ev
			default:
			}
			if !t.step(w) {
				return ports.Event{Kind: ports.EventLost, Cause: ports.Cause{Text: "the simulator has no more events"}}
			}
		}
	}
	w.OnViolation(func(sim.Violation) { t.wouldCrash = true })
	return t, w.Close, nil
}

// step runs the simulator's next event. The simulated store panics where TiKV would, and step records that in
// t.wouldCrash.
func (t *Target) step(w *sim.World) (more bool) {
	defer func() {
		switch reason := recover().(type) {
		case nil:
		case string:
			t.wouldCrash = true
		default:
			panic(reason)
		}
	}()
	return w.Step()
}

func defaults(site sim.Site, _ int) int {
	if site == sim.SiteKeep {
		return int(mvcc.KeepInMemory)
	}
	return 0
}
