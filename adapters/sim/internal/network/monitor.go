package network

import (
	"github.com/tikvx/tikvx/ports"
)

// Monitor observes the events of a simulation as they happen. It is called on the simulation's goroutine. It must not
// modify or retain its arguments.
type Monitor interface {
	// Submitted is called when a client submits a request.
	Submitted(a *Attempt)
	// Executed is called right after a store executes a request, before the data changes again. The client may or may not
	// get the reply.
	Executed(hdr *ports.Header, req ports.Request, reply ports.Reply)
	// Answered is called when a reply, which may be a region error, reaches a waiting client. Unanswered is called when
	// the client is notified that no reply will come.
	Answered(a *Attempt, reply ports.Reply)
	Unanswered(a *Attempt, cause ports.CauseKind)
	// Asked is called when a client looks up regions or stores in PD. [Client.Waits] does not include the new query yet.
	Asked(client *Client, query *ports.Query)
	// Probing is called when a client starts a health probe of a store. Probed is called with the result, which is
	// CauseNone for a healthy store.
	Probing(client *Client, to ports.Endpoint)
	Probed(client *Client, to ports.Endpoint, cause ports.CauseKind)
}

// Attempt describes one request of a client to a [Monitor].
type Attempt struct {
	Client  *Client
	To      ports.Endpoint
	Header  *ports.Header
	Request ports.Request
	// Sent is the time of submission. Deadline is the time at which the request times out.
	Sent, Deadline ports.Instant
	// Caller identifies the routed call: it is the same for all attempts of one call, and differs between calls that
	// run at the same time.
	Caller Caller
	// tok is the token of the event that carries the result.
	tok ports.Tok
}

// Dropped reports whether the client would drop the attempt's result now, because the operation that sent the request
// has finished.
func (a *Attempt) Dropped() bool {
	sink, ok := a.Caller.Sink.(interface{ Drops(ports.Tok) bool })
	return ok && sink.Drops(a.tok)
}

// Caller identifies a client's routed call by the sink and address that receive its events.
type Caller struct {
	Sink ports.Sink
	Addr ports.Addr
}

// attempt describes a call for the monitor. The result is valid until attempt is called again.
func (n *Network) attempt(c *Call) *Attempt {
	a := &n.attemptBuf // assigned field by field, because a literal would be built on the stack and copied
	a.Client, a.To, a.Header, a.Request = c.Client, c.To, &c.Header, c.Request
	a.Sent, a.Deadline, a.Caller = c.submittedAt, c.deadline, Caller{c.sink, c.tok.Addr}
	a.tok = c.tok
	if s := StreamOf(c); s != nil {
		a.Caller, a.tok = s.opener, s.tok
	}
	return a
}

// Unwatched is a [Monitor] that does nothing.
type Unwatched struct{}

func (Unwatched) Submitted(*Attempt)                                 {}
func (Unwatched) Executed(*ports.Header, ports.Request, ports.Reply) {}
func (Unwatched) Answered(*Attempt, ports.Reply)                     {}
func (Unwatched) Unanswered(*Attempt, ports.CauseKind)               {}
func (Unwatched) Asked(*Client, *ports.Query)                        {}
func (Unwatched) Probing(*Client, ports.Endpoint)                    {}
func (Unwatched) Probed(*Client, ports.Endpoint, ports.CauseKind)    {}

// SafePointMonitor is a [Monitor] that is also notified of safe point updates in PD, including updates that leave the
// value unchanged.
type SafePointMonitor interface {
	// SafePointMoved receives the current GC state of a keyspace, without its barriers.
	SafePointMoved(state ports.GCState)
}

// SafePointMoved reports new safe points to the monitor.
func (n *Network) SafePointMoved(s ports.GCState) {
	if m, ok := n.Monitor.(SafePointMonitor); ok {
		m.SafePointMoved(s)
	}
}
