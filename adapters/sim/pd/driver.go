package pd

import (
	"time"

	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/adapters/sim/region"
	"github.com/tikvx/tikvx/adapters/sim/store"
	"github.com/tikvx/tikvx/ports"
)

// Driver is the placement driver with its oracle. It implements [region.PD].
type Driver struct {
	*kernel.Kernel
	// Regions are those of the cluster. They are set before anything happens.
	Regions *region.Groups
	// Moved, when set, is called when a safe point has moved, or was asked to and stayed, with the GC state of the
	// keyspace without its barriers.
	Moved func(ports.GCState)
	// TiDB: a TiDB server is registered.
	TiDB   bool
	config Config

	// records are what PD has of each store beside its address.
	records []StoreRecord
	// last is the greatest timestamp that was allocated (PD: pkg/tso).
	last ports.Timestamp
	// known are the states of regions and stores that PD has had, newest last.
	known []knowledge
	// silent: PD answers nothing. refusing: it restarts and has no leader.
	silent, refusing bool
	// lagging is the state of PD's followers, nil when they are up to date.
	lagging *knowledge
	// outage and lag count outages and lags, so that the end of an earlier one does not end a later one.
	outage, lag uint64
	// reporting: a heartbeat is on its way.
	reporting bool
	// states are the GC states of keyspaces, global the barriers of all of them.
	states []*gcState
	global barriers
	old    serviceGC
	// external is the external timestamp.
	external ports.Timestamp
	resourceManager
	// compacting: stores are about to drop garbage.
	compacting bool
	// present are the regions of which PD has a record now, buckets those that were reported of them.
	present map[ports.RegionID]bool
	buckets map[ports.RegionID]*ports.Buckets
	// operators are what is being done to regions.
	operators map[ports.RegionID]*operator
	// hotUntil is when each region that has served a write stops being hot.
	hotUntil map[ports.RegionID]ports.Instant
}

// Config is what PD needs of the configuration of a cluster, whose fields have the same meaning.
type Config struct {
	Epoch                      int64
	GCLife                     time.Duration
	MaxReplicas                int
	HotTime, KeyspaceSplitTime time.Duration
	Quotas                     QuotaRule
	// Keyspaces are all of them, in the order of their ids ([CompleteKeyspaces]).
	Keyspaces []ports.Keyspace
}

// New returns the PD of a cluster with these stores.
func New(k *kernel.Kernel, stores store.Set, config Config) *Driver {
	return &Driver{
		Kernel: k, config: config, records: make([]StoreRecord, len(stores)),
		present: map[ports.RegionID]bool{}, buckets: map[ports.RegionID]*ports.Buckets{},
		operators: map[ports.RegionID]*operator{}, hotUntil: map[ports.RegionID]ports.Instant{},
	}
}
