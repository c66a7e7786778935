// Package porttest is the contract test suite for the interfaces in package ports. Every adapter runs it: the gRPC
// transport against a loopback server, the simulator in simulated time, and the simulator behind real gRPC.
//
// An adapter provides a fixture, such as [NetworkRig]. The fixture has the port under test, a description of the
// servers behind it, and functions that inject faults, such as a hung store or an unresponsive PD. Each test opens a
// new fixture, which is closed by [testing.TB.Cleanup].
package porttest

import (
	"testing"
	"testing/synctest"

	"github.com/tikvx/tikvx/ports"
)

// Host is the clock and the scheduler of the adapter under test.
type Host struct {
	// Clock is the clock that the adapter uses for deadlines.
	Clock ports.Timers
	// Step, if set, runs the next event of a simulation, and returns false if no event is left. The suite then runs on one
	// goroutine. Step is nil for an adapter that runs on its own goroutines.
	Step func() bool
}

// NetworkRig is the fixture for a [ports.Network] and the stores behind it.
type NetworkRig struct {
	Host
	Network ports.Network
	// Endpoint is a store that serves raw requests. Nowhere is an address at which no server listens.
	Endpoint, Nowhere ports.Endpoint
	// Foreign is a store of another cluster, or zero if the fixture has none.
	Foreign ports.Endpoint
	// Header addresses a region on Endpoint that contains every key with the prefix "porttest/".
	Header ports.Header
	// Hang makes the store at Endpoint accept requests and probes without responding. Continue ends the hang, after which
	// the store may respond to those requests.
	Hang, Continue func()
	// Stall makes the store delay RawGetKeyTTL until Continue, while it serves all other commands. It is nil if the
	// fixture cannot do this.
	Stall func()
	// Clog makes the store respond to probes but not to requests until Continue, as if the requests were still being
	// transmitted. It is nil if the fixture cannot do this.
	Clog func()
	// Received returns a description of the last request that the store at Endpoint received, including its header.
	// Different requests must have different descriptions. It is nil if the fixture cannot record requests.
	Received func() string
	// Close closes the adapter. It is nil if the adapter cannot be closed.
	Close func()

	mode rpcMode
}

// OracleRig is the fixture for a [ports.Oracle] and the PD behind it.
type OracleRig struct {
	Host
	Oracle ports.Oracle
	// Silence makes PD accept requests without responding, until Continue is called.
	Silence, Continue func()
	// Rewind makes PD allocate its last n timestamps again, as after a restore from a backup. It is nil if the fixture
	// cannot do this.
	Rewind func(n int)
	// Close closes the adapter. It is nil if the adapter cannot be closed.
	Close func()
}

// PlacementRig is the fixture for a [ports.Placement]. Its PD knows exactly Regions and Stores.
type PlacementRig struct {
	Host
	Placement ports.Placement
	// Regions are all regions in key order. There must be at least two, and they must cover the key space without gaps.
	Regions []ports.Region
	// Buckets has one entry for each of Regions. At least one region must have several buckets.
	Buckets []*ports.Buckets
	// PlainScans is true if PD lacks BatchScanRegions, and so returns no buckets for a region scan.
	PlainScans bool
	// Stores are all stores, sorted by ID. None is a tombstone.
	Stores []ports.Store
	// Silence makes PD accept requests without responding, until Continue is called.
	Silence, Continue func()
	// Close closes the adapter. It is nil if the adapter cannot be closed.
	Close func()
}

// Network runs the contract tests of [ports.Network] twice: with commands that use the BatchCommands stream, and with
// commands that use unary calls. The tests run in parallel if open calls [testing.T.Parallel].
func Network(t *testing.T, open func(t *testing.T) *NetworkRig) {
	t.Helper()
	for _, w := range []rpcMode{batched, unary} {
		t.Run(w.String(), func(t *testing.T) {
			run(t, networkContract, func(t *testing.T) *NetworkRig {
				r := open(t)
				r.mode = w
				return r
			})
		})
	}
}

// VirtualNetwork is [Network] for a fixture without real sockets. Each test, including its call of open, runs in a
// [testing/synctest] bubble. It therefore takes no real time, and its time limits do not depend on the machine's load.
func VirtualNetwork(t *testing.T, open func(t *testing.T) *NetworkRig) {
	t.Helper()
	for _, w := range []rpcMode{batched, unary} {
		t.Run(w.String(), func(t *testing.T) {
			for _, c := range networkContract {
				t.Run(c.name, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						r := open(t)
						r.mode = w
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

// testCase is one test of a contract, for the fixture type R.
type testCase[R any] struct {
	name  string
	check func(t *testing.T, rig R)
}

// run runs each test of a contract on a new fixture.
func run[R any](t *testing.T, contract []testCase[R], open func(t *testing.T) R) {
	t.Helper()
	for _, c := range contract {
		t.Run(c.name, func(t *testing.T) { c.check(t, open(t)) })
	}
}
