package testutils

import (
	"context"

	"github.com/tikvx/tikvx"

	"github.com/tikv/client-go/v2/internal/connect"
)

// World is the part of *simtest.World that [Simulate] uses. Importing simtest would add its flags to every program that
// uses the mock store.
type World interface {
	Client(name string, opts ...tikvx.ClientOption) *tikvx.Client
	Context() context.Context
	Errorf(format string, args ...any)
	FailNow()
	HideReads(library string)
}

// Simulate connects a program to the cluster of a simulated test. Call it first in the function of simtest.Check.
//
// In that run, txnkv.NewClient, tikv.NewTxnClient, rawkv.NewClient and rawkv.NewClientWithOpts open clients of w, which
// are named "client-go". They ignore endpoints, TLS and the other settings of connections. A keyspace that the cluster
// lacks fails the run. A client that a World.Process opens is killed with it.
//
// Goroutines outside the run are not affected, so tests can run in parallel.
//
// Build the program with tikvx's replacement for client-go, and observe these rules:
//
//   - Start the program again in each run, because its clients are closed when the run ends.
//   - Opening a client never fails because of faults.
//   - List each keyspace other than DEFAULT in Config.Keyspaces.
//   - The program uses two-phase commit even in Check's subtest "fast", unless it enables another commit mode itself.
//   - Check invariants with World.Always. World.RequireSerializable cannot see reads through client-go's API, and
//     therefore fails the run.
func Simulate(w World) {
	if !connect.Simulate(w) {
		w.Errorf("testutils.Simulate was called outside a simulated run")
		w.FailNow()
	}
	w.HideReads("client-go")
}
