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
	// Lose: a client gets no reply to a request. The store may have executed the request, or execute it later.
	Lose Fault = iota
	// Duplicate: a request is executed a second time, at any time after the first. The client gets the first reply
	// only. Not after a region error, nor after any error of a prewrite that can commit.
	Duplicate
	// Crash: a client ends without releasing its locks. Requests that it has sent may still be executed.
	Crash
	// Split: a region is cut at Config.SplitAt.
	Split
	// Transfer: another peer becomes the leader of a region.
	Transfer
	// Expire: the oracle's time advances beyond the life of every lock.
	Expire
	// Cancel: the context of a client's call ends.
	Cancel
	// Late: the deadline of a client's operation passes.
	Late
	// Forget: the leader of a region fails and leads again. The pessimistic locks that it kept in memory are lost.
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

// Config is one configuration to be searched. Clients whose programs have the same name can be exchanged.
type Config struct {
	Name    string
	Clients []Program
	// Bounds are the keys at which regions begin, but for the first region.
	Bounds []string
	// SplitAt is where a split cuts; empty without splits.
	SplitAt string
	// Peers is the number of peers of a region, each on a store of its own: 1 or 2.
	Peers  int
	Budget Budget
	// Polls is how often each client may check a lock again that blocks it, while other steps are possible.
	Polls uint8
	// Beats is how often each client may send a heartbeat. If it has a keeper, only the keeper does.
	Beats uint8
	// Limit is the number of distinct states at which the search gives up; 0 is none.
	Limit int
	// Stored are the keys that exist before the first transaction begins.
	Stored []string

	// plain disables all reductions, forgetful the reuse of earlier results.
	plain, forgetful bool
	// store executes a request in tests with a broken store. Nil is the real one.
	store func(e *mvcc.Engine, x mvcc.Extent, hdr *ports.Header, req ports.Request) ports.Reply
	// event changes the events of clients; tests break it.
	event func(ev *ports.Event)
}
