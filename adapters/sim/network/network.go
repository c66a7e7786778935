package network

import (
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/adapters/sim/message"
	"github.com/tikvx/tikvx/adapters/sim/pd"
	"github.com/tikvx/tikvx/adapters/sim/script"
	"github.com/tikvx/tikvx/adapters/sim/store"
	"github.com/tikvx/tikvx/ports"
)

// Network has all clients of a cluster, their connections, and what is under way on them.
type Network struct {
	*kernel.Kernel
	Stores store.Set
	PD     *pd.Driver
	// Rules are those of scripts.
	Rules *script.Rules
	// Server executes requests, Monitor is shown what happens.
	Server  Server
	Monitor Monitor
	Replies *message.Pool
	// Interceptor is nil unless a test intercepts requests.
	Interceptor Interceptor
	// Strangers are the addresses at which stores of other clusters listen, unless one of this cluster does.
	Strangers []string
	// Clients are the processes that live, or await something.
	Clients []*Client
	// Service is where timestamps come from.
	Service TimestampService

	// shared: others than the world's goroutine see replies, so that none is used twice.
	shared bool
	// turnovers counts how often a store has stopped or started.
	turnovers uint64
	// outbox has the events for concurrent clients.
	outbox []Posting
	// These are used again when they have happened, or have been answered.
	steps     kernel.Spare[step]
	timers    kernel.Spare[timer]
	calls     kernel.Spare[Call]
	questions kernel.Spare[question]
	// shown is what the monitor is shown.
	shown Attempt
	// doubts are the transactions whose decisive request has no certain answer.
	doubts map[ports.Timestamp]bool
	// lastClient is the id of the newest client, lastCall that of the newest call.
	lastClient int
	lastCall   uint64
}

// Server is the side of the stores.
type Server interface {
	// Check looks at a request as soon as a client has sent it.
	Check(c *Call)
	// Accept takes a request that has arrived at a running store. A duplicate is there because of a fault.
	Accept(c *Call, s *store.Store, duplicate bool, fault choose.Fault)
}

// New returns a network without clients. Its Server and its Replies are still to be set.
func New(k *kernel.Kernel, stores store.Set, pd *pd.Driver) *Network {
	return &Network{
		Kernel: k, Stores: stores, PD: pd, Rules: script.New(k), Monitor: Unwatched{},
		doubts: map[ports.Timestamp]bool{},
	}
}

// Posting is an event on its way to its sink.
type Posting struct {
	Sink  ports.Sink
	Event ports.Event
}

// stranger reports whether a store of another cluster listens at an address.
func (n *Network) stranger(address string) bool {
	return len(n.Strangers) > 0 && n.Stores.Listener(address) == nil && slices.Contains(n.Strangers, address)
}

// Turnover says that a store has stopped or started, so that another one than before, or none, may be at an address.
func (n *Network) Turnover() { n.turnovers++ }

// Share lets others than the goroutine of the world see replies.
func (n *Network) Share() { n.shared = true }

// ConcurrentClient adds a client process that runs beside the world. Its events are not posted, but returned by
// [Network.Outbox].
func (n *Network) ConcurrentClient(name string) *Client {
	c := n.Client(name)
	c.concurrent = true
	return c
}

// Outbox returns the events that have waited since its last call, and takes over a list to be used again.
func (n *Network) Outbox(next []Posting) []Posting {
	list := n.outbox
	n.outbox = next[:0]
	return list
}

// post brings an event to a sink of a client. Sinks of clients that are not concurrent use the world directly, so
// they are called within the step.
func (n *Network) post(to *Client, sink ports.Sink, ev *ports.Event) {
	if _, inline := sink.(InlineSink); to.concurrent && !inline {
		n.outbox = append(n.outbox, Posting{sink, *ev})
		return
	}
	sink.Post(*ev)
}
