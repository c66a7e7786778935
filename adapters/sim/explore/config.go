package explore

import (
	"fmt"
	"strings"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// Fault is a kind of fault. A configuration bounds how many of each kind happen.
type Fault uint8

// The faults.
const (
	// Lose drops the reply to a request. The store may have executed the request, or may execute it later.
	Lose Fault = iota
	// Duplicate executes a request a second time, at any time after the first. The client gets only the first reply. A
	// request is not duplicated after a region error, nor after any error of a prewrite that can commit.
	Duplicate
	// Crash stops a client without releasing its locks. Requests that it has sent may still be executed.
	Crash
	// Split splits a region at Config.SplitAt.
	Split
	// Transfer makes another peer the leader of a region.
	Transfer
	// Expire advances the oracle's time beyond the TTL of every lock.
	Expire
	// Cancel cancels the context of a client's call.
	Cancel
	// Late lets the deadline of a client's operation pass.
	Late
	// Forget restarts the leader of a region, which loses its in-memory pessimistic locks.
	Forget
	faults
)

var faultNames = [faults]string{"lose", "duplicate", "crash", "split", "transfer", "expire", "cancel", "late", "forget"}

// String implements [fmt.Stringer].
func (f Fault) String() string { return faultNames[f] }

// Budget is the number of times that each fault may happen.
type Budget [faults]uint8

// String names the faults of the budget.
func (b Budget) String() string {
	var names []string
	for f, n := range b {
		switch n {
		case 0:
		case 1:
			names = append(names, faultNames[f])
		default:
			names = append(names, fmt.Sprintf("%d %s", n, faultNames[f]))
		}
	}
	if len(names) == 0 {
		return "calm"
	}
	return strings.Join(names, "+")
}

// StoredValue is the value of the keys in [Config].Stored.
const StoredValue = "T0"

// Config is one configuration for the model checker. One that cannot be searched as it is written ends with the
// violation [InvalidConfig].
type Config struct {
	Name string
	// Clients are one to three programs. Clients whose programs are equal in all fields are interchangeable.
	Clients []Program
	// Bounds are the start keys of all regions but the first, in any order.
	Bounds []string
	// SplitAt is the key at which the Split fault splits a region. If it is empty, every key is tried.
	SplitAt string
	// Peers is the number of peers per region, 1 or 2. Each peer is on a different store. With a budget for
	// Transfer, a lower number means 2.
	Peers  int
	Budget Budget
	// Polls is how often each client may recheck a blocking lock while other steps are possible.
	Polls uint8
	// Beats is how many heartbeats each client may send. With [Program].Kept, only its background heartbeat sends them.
	Beats uint8
	// Limit is the number of distinct states at which the search stops, or 0 for no limit.
	Limit int
	// Stored are the keys that exist before the first transaction begins.
	Stored []string
	// TiKV85 makes the stores respond like TiKV 8.5 instead of TiKV's master branch.
	TiKV85 bool
	// SerialOrder requires that the transactions that commit or only read could have run one after the other. Otherwise
	// the violation is [NoSerialOrder]. A pessimistic transaction counts only if it commits.
	SerialOrder bool

	// oneCommits, with SerialOrder, requires that at least one transaction commits, unless there was a fault.
	oneCommits bool
	// probes makes each lock call ask without waiting first, like a client that has just removed an expired lock.
	probes bool
	// claims gives each client a transaction status cache, at which its batches claim the recovery of an async commit.
	claims bool
	// noReduction disables all state-space reductions. noMemo disables memoization.
	noReduction, noMemo bool
	// store replaces the execution of requests, so that tests can inject store bugs. Nil selects the simulator's engine.
	store func(e *mvcc.Engine, x mvcc.Extent, hdr *ports.Header, req ports.Request) ports.Reply
	// event modifies the events that clients receive, so that tests can inject client bugs.
	event func(ev *ports.Event)
}
