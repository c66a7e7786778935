package run

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// epoch is the physical part of the TSO's timestamps at the start of a run.
const epoch = 1767225600000

// setup is what a scenario needs of its cluster and its clients. The trial draws the rest.
type setup struct {
	// Without a Chooser, each run has some of the classes in Faults, at rates of its own. Zero Stores means 3 to 5.
	sim.Config
	clients latitude
	// twoPhase keeps the trial from enabling 1PC and async commit. These require that GC spares young transactions.
	twoPhase bool
	// foreign is set if another kind of client commits, which does not know that a timestamp service rules out
	// async commit.
	foreign bool
}

// drawShape completes the configuration of a cluster.
func (t *trial) drawShape(c *setup) {
	t.rawKeys = c.RawKeys
	c.Trace, c.MaxReplicas, c.StrictColumnFamilies = t.trace, 3, true
	if c.Stores == 0 {
		c.Stores = t.pick(3, 4, 5)
	}
	t.Settings = append(t.Settings, fmt.Sprint(c.Stores, " stores"))
	c.TiKV85 = t.has("TiKV 8.5", 2)
	c.NoGCStates = c.NoGCStates || t.has("PD 8.5", 2)
	c.LeftDerive = t.has("left derive", 3)
	c.TimestampService = !c.foreign && t.has("timestamp service", 7)
	c.SnapshotTimeouts = !t.has("no snapshot timeouts", 5)
	c.ResolveTime, c.HotTime = t.pick(0, time.Millisecond), t.pick(0, time.Second)
}

// start creates the cluster, with the monitors of the transaction invariants. It panics if s is invalid.
func (t *trial) start(s setup) *sim.World {
	t.drawShape(&s)
	switch s.Epoch = epoch; {
	case s.Chooser != nil:
	case s.Faults == 0:
		s.Chooser = sim.NewSeeded(t.random.Uint64(), 0)
	default:
		swarm := sim.NewSwarm(t.random.Uint64(), s.Faults)
		s.Chooser, s.Faults = swarm, swarm.Faults()
	}
	if described, ok := s.Chooser.(fmt.Stringer); ok {
		t.Dealt = described.String()
	}
	if t.wrap != nil {
		s.Chooser = t.wrap(s.Chooser)
	}
	w, err := sim.New(s.Config)
	if err != nil {
		panic(err)
	}
	t.world, t.observer = w, observe(w)
	w.OnViolation(func(v sim.Violation) { t.failf(verdict.ValidRequests, "%v", v) })
	t.drawClients(&s)
	return w
}

// simulate is like start, for a scenario that uses goroutines and package time. It runs test on [simtest], whose
// failed checks break p. open returns a client with the trial's options.
func (t *trial) simulate(s setup, p verdict.Promise, test func(w *simtest.World, open opener)) {
	t.drawShape(&s)
	// A synctest bubble needs a testing.T, which a program does not have. Try reports nothing to it.
	result := simtest.Try(new(testing.T), s.Config, t.random.Uint64(), func(w *simtest.World, _ *app.Client) {
		w.Do(func(world *sim.World) {
			t.world, t.observer = world, observe(world)
			t.drawClients(&s)
		})
		test(w, func(name string, opts ...app.ClientOption) *app.Client {
			return w.Client(name, t.withOptions(opts)...)
		})
	})
	t.Dealt, t.Counts = result.Dealt, result.Counts
	for _, f := range result.Failures {
		broken := map[string]verdict.Promise{"stuck": verdict.Liveness, "violation": verdict.ValidRequests}[f.Kind]
		t.Fail(cmp.Or(broken, p), "%s %s", f.Text, strings.Fields(f.Trace))
	}
}

// opener opens a client of a [simtest.World].
type opener func(name string, opts ...app.ClientOption) *app.Client

// steadily returns a configuration in which every run has all the given classes of faults.
func (t *trial) steadily(faults sim.FaultSet) sim.Config {
	return sim.Config{Chooser: sim.NewSeeded(t.random.Uint64(), faults), Faults: faults}
}
