package store

import (
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/ports"
)

// Store is one TiKV process. The data of all stores is one engine.
type Store struct {
	ID      ports.StoreID
	Address string
	Up      bool
	// Hung: the process stands still, its sockets stay open.
	Hung bool
	// Silent is when it crashed or began to hang, as long as it does.
	Silent ports.Instant
	// Overloaded: it answers everything with ServerIsBusy.
	Overloaded bool
	// ReadQueue is how long reads wait until they are executed.
	ReadQueue time.Duration
	// severed are the stores to which it has no connection, a bit for each.
	severed uint64
	Disk    DiskUsage
	// Incarnation counts starts: what was sent to an earlier one is gone.
	Incarnation uint64
	// Backlog holds what is to happen in the store while it hangs.
	Backlog []kernel.Event
	// Statuses is its cache of transaction statuses.
	Statuses StatusCache
	// MaxTS is the greatest timestamp that was read here (components/concurrency_manager).
	MaxTS  ports.Timestamp
	Memory memoryLocks
	// Applying: a prewrite is applied that has chosen its commit timestamp above Chosen before.
	Applying bool
	Chosen   ports.Timestamp
}

// Alone reports whether the store has lost the connection to another one.
func (s *Store) Alone() bool { return s.severed != 0 }

// Toggle cuts the connection between two stores, or restores it.
func (s *Store) Toggle(o *Store) {
	s.severed ^= 1 << (o.ID - 1)
	o.severed ^= 1 << (s.ID - 1)
}

// Set is all stores of a cluster, numbered from 1.
type Set []*Store

// Get returns a store, and panics when there is none with that number.
func (l Set) Get(id ports.StoreID) *Store {
	if !l.Has(id) {
		panic(fmt.Sprintf("sim: there is no store %d: the cluster has stores 1 to %d", id, len(l)))
	}
	return l[id-1]
}

// Has reports whether there is a store with a number.
func (l Set) Has(id ports.StoreID) bool { return id-1 < ports.StoreID(len(l)) }

// Listener returns the running store at an address, nil if there is none.
func (l Set) Listener(address string) *Store {
	for _, s := range l {
		if s.Up && s.Address == address {
			return s
		}
	}
	return nil
}

// Reach reports whether two stores are connected.
func (l Set) Reach(a, b ports.StoreID) bool { return l.Get(a).severed&(1<<(b-1)) == 0 }

// Request is an event of a backlog that belongs to a request.
type Request interface {
	kernel.Event
	// Drop ends it: the process in which it was to happen has ended.
	Drop()
}
