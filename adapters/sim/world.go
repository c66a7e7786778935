package sim

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/execute"
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/network"
	"github.com/tikvx/tikvx/adapters/sim/pd"
	"github.com/tikvx/tikvx/adapters/sim/region"
	"github.com/tikvx/tikvx/adapters/sim/store"
	"github.com/tikvx/tikvx/ports"
)

// World is a simulated cluster with everything in it. One goroutine owns it: nothing of it is safe for concurrent use,
// except through [Wall].
//
// Stores are numbered from 1. A method that takes the number of a store panics when there is no such store, unless it
// can return false. For a region that is not there, as after a merge, methods return false or nil.
type World struct {
	config Config
	kernel *kernel.Kernel

	engine  mvcc.Engine
	stores  store.Set
	regions *region.Groups
	pd      *pd.Driver
	network *network.Network
	server  *execute.Server
	// abandoned are addresses at which a store once listened.
	abandoned []string
}

// New makes a cluster: stores are up, regions have leaders, and PD has records of them.
func New(config Config) (*World, error) {
	if err := config.complete(); err != nil {
		return nil, err
	}
	w := &World{config: config, kernel: kernel.New(config.Chooser, config.Faults)}
	w.kernel.Trace, w.kernel.Describe = config.Trace, w.describeNote
	for i := range config.Stores {
		w.stores = append(w.stores, &store.Store{
			ID: ports.StoreID(i + 1), Address: fmt.Sprintf("store-%d:20160", i+1), Up: true, Incarnation: 1,
		})
	}
	w.pd = pd.New(w.kernel, w.stores, pd.Config{
		Epoch: config.Epoch, GCLife: config.GCLife, Keyspaces: config.Keyspaces, Quotas: config.Quotas,
		MaxReplicas: config.MaxReplicas, HotTime: config.HotTime, KeyspaceSplitTime: config.KeyspaceSplitTime,
	})
	w.pd.SetGCStates(!config.NoGCStates)
	w.regions = region.New(w.kernel, &w.engine, w.stores, w.pd, region.Config{
		LeftDerive: config.LeftDerive, RawKeys: config.RawKeys, Mixed: config.API == APIV2,
		BucketKeys: config.BucketKeys, SafeTSInterval: config.SafeTSInterval,
	})
	w.network = network.New(w.kernel, w.stores, w.pd)
	w.network.Service.On = config.TimestampService
	w.server = execute.New(w.network, &w.engine, w.regions, execute.Config{
		API: config.API, RaftEntryMaxSize: config.RaftEntryMaxSize, ResolveTime: config.ResolveTime,
		StoreTimes: config.StoreTimes, SnapshotTimeouts: config.SnapshotTimeouts,
		StrictColumnFamilies: config.StrictColumnFamilies,
	})
	w.server.Executed = w.executed
	w.pd.Regions, w.pd.Moved = w.regions, w.network.SafePointMoved
	w.regions.Populate(w.bounds())
	w.pd.Learn()
	w.disturbLater()
	w.pd.CollectLater()
	w.regions.BucketsLater()
	return w, nil
}

// store returns a store, and panics when there is none with that number.
func (w *World) store(id ports.StoreID) *store.Store { return w.stores.Get(id) }

// bounds returns the first bounds between regions, in order.
func (w *World) bounds() [][]byte {
	bounds := pd.KeyspaceBounds(w.config.Keyspaces)
	for _, key := range w.config.Splits {
		bounds = append(bounds, w.bound(key))
	}
	slices.SortFunc(bounds, bytes.Compare)
	return slices.CompactFunc(bounds, bytes.Equal)
}

// bound returns a key in the form that PD uses.
func (w *World) bound(key []byte) []byte {
	if w.config.RawKeys {
		return bytes.Clone(key)
	}
	return mvcc.AppendEncoded(nil, key)
}

// Now returns the present instant; it starts above 0.
func (w *World) Now() ports.Instant { return w.kernel.Now() }

// Next returns the instant of the next event, [ports.Never] when there is none.
func (w *World) Next() ports.Instant { return w.kernel.Next() }

// Step lets the next event happen and reports whether there was one.
func (w *World) Step() bool { return w.kernel.Step() }

// Run steps until done reports true, at most until the given instant, and returns what done said last. A nil done
// never is.
func (w *World) Run(until ports.Instant, done func() bool) bool { return w.kernel.Run(until, done) }

// After calls f at the given instant, as an event of its own.
func (w *World) After(at ports.Instant, f func()) { w.kernel.After(at, f) }

// Choose asks the world's chooser, for workloads that belong to the run.
func (w *World) Choose(site Site, n int) int { return w.kernel.Choose(site, n) }

func (w *World) choose(site Site, n int) int        { return w.kernel.Choose(site, n) }
func (w *World) choice(site Site, n int) int        { return w.kernel.Choice(site, n) }
func (w *World) count(f Fault)                      { w.kernel.Count(f) }
func (w *World) note(n kernel.Note, a, b, c uint64) { w.kernel.Note(n, a, b, c) }

// Counts returns how often each fault has happened.
func (w *World) Counts() Counts { return w.kernel.Counts() }

// Hash returns the running hash over everything that happened. Two runs with equal hashes were the same run.
func (w *World) Hash() uint64 { return uint64(*w.kernel.Hash()) }

// Events returns the number of events that happened.
func (w *World) Events() uint64 { return w.kernel.Events() }

// Task runs ordinary blocking code inside the world, on a coroutine: whenever the code has to wait, the task is parked
// and the world goes on. Only one task runs at a time, in an order that the world decides, so that runs repeat.
type Task = kernel.Task

// Go starts f as a task, as an event at the present instant. The names of tasks appear in traces.
func (w *World) Go(name string, f func(t *Task)) *Task { return w.kernel.Go(name, f) }

// Current returns the task that runs now, nil outside tasks.
func (w *World) Current() *Task { return w.kernel.Current() }

// Close unwinds all tasks. Nothing of the world may be used afterwards.
func (w *World) Close() { w.kernel.Close() }
