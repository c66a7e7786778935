package network

import (
	"github.com/tikvx/tikvx/ports"
)

// Monitor watches a world from inside, each event as it happens. It is called by the world's goroutine, changes
// nothing, and keeps nothing of what it is shown.
type Monitor interface {
	// Submitted: a client has asked for a request to be sent.
	Submitted(a *Attempt)
	// Executed: a store has executed a request, whether or not its client gets the reply. The data is as it was left.
	Executed(hdr *ports.Header, req ports.Request, reply ports.Reply)
	// Answered: a reply, region errors included, reaches the client that waits for it. Unanswered: the client gets an
	// event that there will be none.
	Answered(a *Attempt, reply ports.Reply)
	Unanswered(a *Attempt, cause ports.CauseKind)
	// Asked: a client asks PD where data lives. What it asks now is not among what it waits for ([Client.Waits]) yet.
	Asked(client *Client, query *ports.Query)
	// Probing: a client asks whether a store serves; Probed: it has the answer, CauseNone if so.
	Probing(client *Client, to ports.Endpoint)
	Probed(client *Client, to ports.Endpoint, cause ports.CauseKind)
}

// Attempt is one request of a client, as monitors are shown it.
type Attempt struct {
	Client  *Client
	To      ports.Endpoint
	Header  *ports.Header
	Request ports.Request
	// Sent is when it was submitted, Deadline when it will be given up.
	Sent, Deadline ports.Instant
	// Caller identifies the routed call: it is the same for all attempts of one call, and differs between calls that
	// run at the same time.
	Caller Caller
}

// Caller distinguishes the routed calls of a client by where their answers go.
type Caller struct {
	Sink ports.Sink
	Addr ports.Addr
}

// attempt shows a call to the monitor.
func (n *Network) attempt(c *Call) *Attempt {
	a := &n.shown // field by field: a literal is built elsewhere first, and then copied
	a.Client, a.To, a.Header, a.Request = c.Client, c.To, &c.Header, c.Request
	a.Sent, a.Deadline, a.Caller = c.began, c.deadline, Caller{c.sink, c.tok.Addr}
	return a
}

// Unwatched is the monitor of a world that has none.
type Unwatched struct{}

func (Unwatched) Submitted(*Attempt)                                 {}
func (Unwatched) Executed(*ports.Header, ports.Request, ports.Reply) {}
func (Unwatched) Answered(*Attempt, ports.Reply)                     {}
func (Unwatched) Unanswered(*Attempt, ports.CauseKind)               {}
func (Unwatched) Asked(*Client, *ports.Query)                        {}
func (Unwatched) Probing(*Client, ports.Endpoint)                    {}
func (Unwatched) Probed(*Client, ports.Endpoint, ports.CauseKind)    {}

// SafePointMonitor is a [Monitor] that is also called when PD has moved a safe point, or was asked to and left it.
type SafePointMonitor interface {
	// SafePointMoved shows the GC state of a keyspace, without its barriers, as it is now.
	SafePointMoved(state ports.GCState)
}

// SafePointMoved shows new safe points to the monitor.
func (n *Network) SafePointMoved(s ports.GCState) {
	if m, ok := n.Monitor.(SafePointMonitor); ok {
		m.SafePointMoved(s)
	}
}
