package choose

import (
	"fmt"
	"strings"
)

// Fault is a class of injected faults. Each class is enabled and counted separately.
type Fault uint8

// The classes of faults.
const (
	// FaultRequestLost and FaultReplyLost: one message disappears.
	FaultRequestLost Fault = iota
	FaultReplyLost
	// FaultDuplicate: a request arrives twice. FaultLateDuplicate: the duplicate arrives long after the client gave up.
	FaultDuplicate
	FaultLateDuplicate
	// FaultSlow: one message takes very long.
	FaultSlow
	// FaultReset: a connection breaks and everything in flight on it is Lost; FaultDial: a connection cannot be made.
	FaultReset
	FaultDial
	// FaultBusy and FaultStaleCommand inject the region errors ServerIsBusy and StaleCommand at random.
	FaultBusy
	FaultStaleCommand
	// FaultSplit: a region splits in two. FaultTransfer: leadership moves to another peer.
	FaultSplit
	FaultTransfer
	// FaultCrash: a store loses its in-flight requests and restarts later. FaultMove: the store restarts on another
	// address. FaultHang: the store stops responding but keeps its connections open.
	FaultCrash
	FaultMove
	FaultHang
	// FaultOracleGap: the TSO skips timestamps. FaultOracleSlow: the TSO responds late.
	FaultOracleGap
	FaultOracleSlow
	// FaultStalePD: PD returns outdated regions. FaultGapPD: PD omits a region from a response.
	FaultStalePD
	FaultGapPD
	// FaultSilentPD: PD does not respond. FaultRestartPD: PD refuses connections until it has restarted.
	FaultSilentPD
	FaultRestartPD
	// FaultMerge: a region merges into its neighbour.
	FaultMerge
	// FaultMovePeer: the peers of a region change.
	FaultMovePeer
	// FaultLag: a follower applies nothing for a while.
	FaultLag
	// FaultLostLock: an acknowledged pessimistic lock is lost, because it was stored only in the leader's memory.
	FaultLostLock
	// FaultPartition: a store is partitioned from the other stores. FaultDisconnect: messages between a client and a store
	// are blocked in one or both directions. FaultFreeze: one connection stalls.
	FaultPartition
	FaultDisconnect
	FaultFreeze
	// FaultDiskFull: a store's disk is almost or completely full.
	FaultDiskFull
	// FaultOverload: a store is so busy that it answers everything with ServerIsBusy, before it checks which peer
	// leads.
	FaultOverload
	// FaultUndetermined: a store reports that a write may or may not have been applied.
	FaultUndetermined
	// FaultBlankPD: a PD response lacks addresses and leaders, or is empty.
	FaultBlankPD
	// FaultLagPD: PD followers get no updates for a while and serve stale data.
	FaultLagPD
	// FaultDestroyPeer: a peer is removed, or its region is merged away, while a write is in flight on it.
	FaultDestroyPeer
	// FaultRawError: a raw command is answered with an error text in place of a result.
	FaultRawError

	// FaultCutOff: a client loses its connections to the whole cluster until one of its calls has failed.
	FaultCutOff
	// FaultConflict: the commit of an optimistic Update meets a write conflict, so its function runs again.
	FaultConflict
	// FaultStall: a goroutine stands still at the start or the end of a call.
	FaultStall
	// FaultSuspension: a client stands still until GC has passed its snapshots and watches.
	FaultSuspension
	// FaultClocks: PD's clock steps, or the wall clock of a machine is wrong.
	FaultClocks
	// FaultKill: a process of the application dies, and is started again.
	FaultKill
	numFaults
)

// NumFaults is the number of fault classes.
const NumFaults = int(numFaults)

var faultNames = [numFaults]string{
	"request-lost", "reply-lost", "duplicate", "late-duplicate", "slow", "reset", "dial", "busy", "stale-command",
	"split", "transfer", "crash", "move", "hang", "oracle-gap", "oracle-slow", "stale-pd", "gap-pd", "silent-pd",
	"restart-pd", "merge", "move-peer", "lag", "lost-lock",
	"partition", "disconnect", "freeze",
	"disk-full", "overload", "undetermined", "blank-pd", "lag-pd", "destroy-peer", "raw-error",
	"cut-off", "conflict", "stall", "suspension", "clocks", "kill",
}

// String returns the class's name.
func (f Fault) String() string {
	if f < numFaults {
		return faultNames[f]
	}
	return "no-fault"
}

// FaultSet is a set of fault classes; the zero set allows none.
type FaultSet uint64

// AllFaults allows every class that strikes the cluster or its messages. The client hides most of their effects.
const AllFaults FaultSet = 1<<FaultCutOff - 1

// AppFaults allows the classes that the client cannot hide from an application. Only package simtest injects them.
const AppFaults FaultSet = (1<<numFaults - 1) &^ AllFaults

// OptimisticFaults are the classes of faults that clients without pessimistic locks can meet.
const OptimisticFaults = AllFaults &^ (1 << FaultLostLock)

// Disturbances are the fault classes that affect the cluster rather than a single message.
const Disturbances FaultSet = 1<<FaultSplit | 1<<FaultTransfer | 1<<FaultCrash | 1<<FaultMove | 1<<FaultHang |
	1<<FaultSilentPD | 1<<FaultRestartPD | 1<<FaultMerge | 1<<FaultMovePeer |
	1<<FaultLag | 1<<FaultPartition | 1<<FaultDisconnect | 1<<FaultFreeze | 1<<FaultDiskFull | 1<<FaultOverload |
	1<<FaultLagPD

// FaultsOf returns the set of the given classes.
func FaultsOf(list ...Fault) FaultSet {
	var s FaultSet
	for _, f := range list {
		s |= 1 << f
	}
	return s
}

// Has reports whether the set allows f.
func (s FaultSet) Has(f Fault) bool { return s&(1<<f) != 0 }

// Counts holds the number of injected faults per class.
type Counts [numFaults]uint64

// Add adds the counts of another run.
func (c *Counts) Add(o *Counts) {
	for i := range c {
		c[i] += o[i]
	}
}

// Missing returns the classes of the set that never happened.
func (c *Counts) Missing(set FaultSet) []Fault {
	var list []Fault
	for f := range numFaults {
		if set.Has(f) && c[f] == 0 {
			list = append(list, f)
		}
	}
	return list
}

// String prints the counts that are not zero: "request-lost=12 crash=1".
func (c *Counts) String() string {
	var b strings.Builder
	for f := range numFaults {
		if c[f] == 0 {
			continue
		}
		if b.Len() > 0 {
			b.WriteByte(' ')
		}
		fmt.Fprintf(&b, "%s=%d", f, c[f])
	}
	return b.String()
}
