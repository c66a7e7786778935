package region

import (
	"time"

	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/store"
	"github.com/tikvx/tikvx/ports"
)

// Groups are the Raft groups of a cluster: all regions, in key order and by id.
type Groups struct {
	*kernel.Kernel
	Engine *mvcc.Engine
	Stores store.Set
	PD     PD
	Config Config

	Ordered []*Region
	ByID    map[ports.RegionID]*Region
	// changed are the regions that have yet to be reported to PD.
	changed []*Region
	// Severed counts pairs of stores without a connection, Cut regions whose leader has no majority, and Full stores
	// whose disk is not as it should be.
	Severed, Cut, Full int
	// following has, for a peer that is behind, the regions that were split off meanwhile: a peer of each waits for
	// its log.
	following map[ports.PeerID][]*Region
	// Outside: the request that was admitted last has keys of other regions.
	Outside bool
	// lastID is the greatest id of a store, a region or a peer.
	lastID uint64
	// newest has, for each remainder of ids, the region of ByID that was added last, if it is still there.
	newest [remainders]*Region
}

// remainders is a prime, because the ids of regions have even distances.
const remainders = 61

// Find returns the region with an id, nil if there is none. Each request needs its region several times, and in a small
// cluster this costs less than ByID.
func (g *Groups) Find(id ports.RegionID) *Region {
	if r := g.newest[id%remainders]; r != nil && r.ID == id {
		return r
	}
	return g.ByID[id]
}

// index lets a new region be found by its id.
func (g *Groups) index(r *Region) { g.ByID[r.ID], g.newest[r.ID%remainders] = r, r }

// unindex undoes index.
func (g *Groups) unindex(r *Region) {
	delete(g.ByID, r.ID)
	if g.newest[r.ID%remainders] == r {
		g.newest[r.ID%remainders] = nil
	}
}

// Config is what regions need of the configuration of a cluster, whose fields have the same meaning.
type Config struct {
	LeftDerive, RawKeys bool
	// Mixed: raw keys and those of transactions have their places by their memcomparable form, as with API v2.
	Mixed          bool
	BucketKeys     int
	SafeTSInterval time.Duration
}

// PD is what regions need of the placement driver.
type PD interface {
	// Hear lets PD receive some time later what has changed ([Groups.Reported]).
	Hear()
	// HearBuckets brings a region's buckets to PD.
	HearBuckets(id ports.RegionID, b *ports.Buckets)
	// Allocate returns the next timestamp, Last the greatest one so far.
	Allocate() ports.Timestamp
	Last() ports.Timestamp
	// Serves reports whether PD answers.
	Serves() bool
}

// New returns the groups of a cluster without regions.
func New(k *kernel.Kernel, data *mvcc.Engine, stores store.Set, pd PD, config Config) *Groups {
	return &Groups{
		Kernel: k, Engine: data, Stores: stores, PD: pd, Config: config,
		ByID: map[ports.RegionID]*Region{}, following: map[ports.PeerID][]*Region{}, lastID: uint64(len(stores)),
	}
}
