package network

import "github.com/tikvx/tikvx/ports"

// Interceptor sees the requests of open clients before the network does.
type Interceptor interface {
	// Intercept reports whether it takes over a request. If so, it must deliver exactly one event to the sink. The
	// request's memory is borrowed until Intercept returns.
	Intercept(s Submission) bool
	// ClientClosed is called when a client is closed.
	ClientClosed(c *Client)
}

// Submission is a request that a client hands to the network. Exactly one of Request, Query and Admin is set.
type Submission struct {
	Client     *Client
	ClientName string
	// To, Header and Request describe a request to a store.
	To      ports.Endpoint
	Header  *ports.Header
	Request ports.Request
	// Query and Admin are requests to PD.
	Query *ports.Query
	Admin *ports.AdminRequest

	Deadline ports.Instant
	Tok      ports.Tok
	Sink     ports.Sink
}

// InlineSink is a sink that is called during the world's step, even if its client is concurrent.
type InlineSink func(ports.Event)

// Post implements [ports.Sink].
func (s InlineSink) Post(ev ports.Event) { s(ev) }

// intercepted offers a request to the interceptor, and reports whether the interceptor has taken it over.
func (c *Client) intercepted(s Submission) bool {
	s.Client, s.ClientName = c, c.name
	return c.network.Interceptor != nil && !c.closed && c.network.Interceptor.Intercept(s)
}

// Resubmit sends a request that the interceptor has taken over.
func (n *Network) Resubmit(s Submission) {
	switch {
	case s.Query != nil:
		s.Client.submitQuery(s.Query, s.Deadline, s.Tok, s.Sink)
	case s.Admin != nil:
		s.Client.submitAdmin(s.Admin, s.Deadline, s.Tok, s.Sink)
	default:
		n.submit(s.Client, s.To, s.Header, s.Request, s.Deadline, s.Tok, s.Sink)
	}
}

// Complete gives a client the result of a request that the interceptor has taken over, unless the client has crashed.
// It must be called during a step.
func (n *Network) Complete(s Submission, ev ports.Event) {
	if !s.Client.crashed {
		ev.Tok, ev.Now = s.Tok, n.Now()
		n.post(s.Client, s.Sink, &ev)
	}
}
