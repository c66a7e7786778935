package coretest

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Fault handles a request in place of [Cluster.Perform], and returns the response that the machine gets.
type Fault func(c *Cluster, e *sm.Effect) ports.Event

// Execution says whether the store executes a request whose response is an error.
type Execution uint8

// A request is not executed, executed at once, executed or not at random, or added to [Cluster.Late].
const (
	NotExecuted Execution = iota
	Executed
	MaybeExecuted
	ExecutedLate
)

// Unsent is the fault of a request that is not sent.
func Unsent() Fault { return failWith(Disconnected(ports.EventUnsent), NotExecuted) }

// Lost is the fault of a request that gets no response.
func Lost(x Execution) Fault { return failWith(Disconnected(ports.EventLost), x) }

// Rejected is the fault of a request that gets a region error.
func Rejected(kind ports.FaultKind, x Execution) Fault {
	return failWith(RegionError(ports.RegionFault{Kind: kind}), x)
}

// Disconnected returns an event of the given kind whose cause is a failed connection.
func Disconnected(kind ports.EventKind) ports.Event {
	return ports.Event{Kind: kind, Cause: ports.Cause{Kind: ports.CauseConnection}}
}

func failWith(ev ports.Event, x Execution) Fault {
	return func(c *Cluster, e *sm.Effect) ports.Event {
		if x == ExecutedLate {
			c.Late = append(c.Late, e)
		} else if x == Executed || x == MaybeExecuted && c.Flip("executed") {
			c.Deliver(e)
		}
		return ev
	}
}
