// Package porttest is the contract of the driven interfaces in ports, as tests. Every adapter runs them: the real
// transport against a loopback server, the simulator on its own time, and the simulator behind real gRPC.
//
// An adapter hands over a rig: the port, what is behind it, and the levers that the contract needs (make the store
// hang, let PD fall silent, close). Rigs are opened anew for every test and are closed by [testing.TB.Cleanup].
package porttest

import (
	"testing"
	"testing/synctest"

	"github.com/tikvx/tikvx/ports"
)

// Host is what the adapter under test runs on.
type Host struct {
	// Clock is the clock by which the adapter judges deadlines.
	Clock ports.Timers
	// Step, when set, performs the next action of a simulated rig and reports false when there is none left. The suite
	// then runs on one goroutine. Nil means that the rig runs by itself.
	Step func() bool
}

// NetworkRig is a [ports.Network] with two stores' addresses behind it.
type NetworkRig struct {
	Host
	Network ports.Network
	// Endpoint is a store that serves raw requests; no server listens at Nowhere.
	Endpoint, Nowhere ports.Endpoint
	// Foreign is a store of another cluster; zero where the rig has none.
	Foreign ports.Endpoint
	// Header addresses a region on Endpoint that holds every key that begins with "porttest/".
	Header ports.Header
	// Hang makes the store at Endpoint take requests and give no answers, probes included; Continue ends that, and
	// what was taken may be answered late.
	Hang, Continue func()
	// Stall makes the store take RawGetKeyTTL and answer it only after Continue, while it serves everything else; nil
	// where the rig cannot do so.
	Stall func()
	// Clog makes the store answer probes and no requests until Continue, as one that a request has not reached; nil
	// where the rig cannot do so.
	Clog func()
	// Received returns what the store at Endpoint has received last, header included. Requests that differ have
	// different texts. Nil where the rig cannot tell.
	Received func() string
	// Close closes the adapter; nil for an adapter that cannot be closed.
	Close func()

	way way
}

// OracleRig is a [ports.Oracle] with a PD behind it.
type OracleRig struct {
	Host
	Oracle ports.Oracle
	// Silence makes PD take requests and give no answers until Continue.
	Silence, Continue func()
	// Rewind makes PD allocate its last n timestamps again, as one whose data were restored; nil where the rig cannot
	// do so.
	Rewind func(n int)
	// Close closes the adapter; nil for an adapter that cannot be closed.
	Close func()
}

// PlacementRig is a [ports.Placement] with a PD behind it that knows exactly Regions and Stores.
type PlacementRig struct {
	Host
	Placement ports.Placement
	// Regions are all regions in key order, two at least; their bounds touch and cover every key.
	Regions []ports.Region
	// Buckets are those of Regions, one for one; one region at least has several.
	Buckets []*ports.Buckets
	// PlainScans: PD has no batch scans, and returns no buckets of consecutive regions.
	PlainScans bool
	// Stores are all stores, in the order of their ids; none is a tombstone.
	Stores []ports.Store
	// Silence makes PD take requests and give no answers until Continue.
	Silence, Continue func()
	// Close closes the adapter; nil for an adapter that cannot be closed.
	Close func()
}

// Network runs the contract of [ports.Network], once for each way in which gRPC carries requests. Clauses run at the
// same time if open calls [testing.T.Parallel].
func Network(t *testing.T, open func(t *testing.T) *NetworkRig) {
	t.Helper()
	for _, w := range []way{onStream, alone} {
		t.Run(w.String(), func(t *testing.T) {
			run(t, networkContract, func(t *testing.T) *NetworkRig {
				r := open(t)
				r.way = w
				return r
			})
		})
	}
}

// VirtualNetwork is [Network] for a rig without real sockets. Each clause runs, and calls open, in a bubble of
// [testing/synctest]: it takes no real time, and its time limits hold whatever the load of the machine.
func VirtualNetwork(t *testing.T, open func(t *testing.T) *NetworkRig) {
	t.Helper()
	for _, w := range []way{onStream, alone} {
		t.Run(w.String(), func(t *testing.T) {
			for _, c := range networkContract {
				t.Run(c.name, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						r := open(t)
						r.way = w
						c.check(t, r)
					})
				})
			}
		})
	}
}

// Oracle runs the contract of [ports.Oracle].
func Oracle(t *testing.T, open func(t *testing.T) *OracleRig) {
	t.Helper()
	run(t, oracleContract, open)
}

// Placement runs the contract of [ports.Placement].
func Placement(t *testing.T, open func(t *testing.T) *PlacementRig) {
	t.Helper()
	run(t, placementContract, open)
}

// Timers runs the contract of [ports.Timers].
func Timers(t *testing.T, open func(t *testing.T) Host) {
	t.Helper()
	run(t, timersContract, open)
}

// clause is one clause of a contract.
type clause[R any] struct {
	name  string
	check func(t *testing.T, rig R)
}

// run checks each clause of a contract on a new rig.
func run[R any](t *testing.T, contract []clause[R], open func(t *testing.T) R) {
	t.Helper()
	for _, c := range contract {
		t.Run(c.name, func(t *testing.T) { c.check(t, open(t)) })
	}
}
