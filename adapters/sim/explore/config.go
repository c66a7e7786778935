package explore

import (
	"fmt"
	"slices"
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

// OpKind is what an operation does.
type OpKind uint8

// The operations.
const (
	// Write puts to every key a value made of the transaction's start, and commits.
	Write OpKind = iota
	// Get reads each of the keys, one after the other.
	Get
	// BatchGet reads the keys at once.
	BatchGet
	// Lock locks the keys of a pessimistic transaction, in their order, and reads the versions that it has locked.
	Lock
	// Share locks the keys as Lock does, but other transactions can lock them in the same way. Nothing is read, and the
	// transaction holds another lock already.
	Share
	// Statement reads a key and locks it with fair locking; see statement.go.
	Statement
	// Attempt is a Statement that does without the key if it has changed.
	Attempt
)

// fair reports whether an operation locks its key whatever version it has.
func (k OpKind) fair() bool { return k == Statement || k == Attempt }

// Op is one operation of a program.
type Op struct {
	Kind OpKind
	Keys []string
}

// Program is what a client does: it begins a transaction, then performs the operations one after the other, all at
// the transaction's start. At most one operation writes, and it is the last one if any locks.
type Program struct {
	Name string
	Ops  []Op
	// Fast lets the prewrites commit the transaction where they can (core/txn.Params).
	Fast bool
	// Kept: the locks that are taken before the commit are kept alive meanwhile.
	Kept bool
}

// written returns the keys that the transaction locks or writes, beginning with its primary. Nil if it writes nothing.
func (p *Program) written() []string {
	var keys []string
	for _, op := range p.Ops {
		switch {
		case op.Kind == Write && keys == nil:
			return op.Keys
		case op.Kind == Write, op.Kind == Lock, op.Kind == Share, op.Kind == Statement:
			for _, k := range op.Keys {
				if !slices.Contains(keys, k) {
					keys = append(keys, k)
				}
			}
		}
	}
	return keys
}

// primary returns the key that all locks of the transaction refer to.
func (p *Program) primary() string { return p.written()[0] }

// locks reports whether keys are locked before the commit.
func (p *Program) locks() bool {
	return slices.ContainsFunc(p.Ops, func(op Op) bool {
		return op.Kind == Lock || op.Kind == Share || op.Kind.fair()
	})
}

// shares reports whether other transactions can lock a key, too, that the transaction has locked.
func (p *Program) shares(key string) bool {
	return slices.ContainsFunc(p.Ops, func(op Op) bool { return op.Kind == Share && slices.Contains(op.Keys, key) })
}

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

	// plain disables all reductions, forgetful the reuse of earlier results.
	plain, forgetful bool
	// store executes a request in tests with a broken store. Nil is the real one.
	store func(e *mvcc.Engine, x mvcc.Extent, hdr *ports.Header, req ports.Request) ports.Reply
	// event changes the events of clients; tests break it.
	event func(ev *ports.Event)
}
