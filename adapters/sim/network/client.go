package network

import (
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/ports"
)

// Client is one process that uses the cluster: the ports that its core is driven on. It shares the World's goroutine.
// Sinks are called inside [World.Step] only.
type Client struct {
	network *Network
	id      int
	name    string
	links   []*link
	// recent has, for each remainder of the ids of stores, the link that a request took last.
	recent [4]*link
	// asked are the questions to PD, and the probes, that have no answer yet.
	asked []*question
	// lookups counts those of them that are about regions.
	lookups int
	// pdThere and pdBack are the instants at which the last messages to and from PD arrive.
	pdThere, pdBack ports.Instant
	closed, crashed bool
	// concurrent: the process has goroutines of its own, and gets its events through the outbox.
	concurrent bool
	// keyspace is that of the client, nil if it has none.
	keyspace *ports.Keyspace
	// unlocated has, for each store, the instant of PD's last answer that did not contain its address.
	unlocated map[ports.StoreID]ports.Instant
}

var (
	_ ports.Network   = (*Client)(nil)
	_ ports.Oracle    = (*Client)(nil)
	_ ports.Placement = (*Client)(nil)
	_ ports.Admin     = (*Client)(nil)
	_ ports.Timers    = (*Client)(nil)

	_ ports.SafePointSource = (*Client)(nil)
	_ ports.KeyspaceUser    = (*Client)(nil)
)

// Client adds a client process; the name appears in traces. Processes that have ended, and
// await nothing, are forgotten.
func (n *Network) Client(name string) *Client {
	n.Clients = slices.DeleteFunc(n.Clients, (*Client).gone)
	n.lastClient++
	c := &Client{network: n, id: n.lastClient, name: name, unlocated: map[ports.StoreID]ports.Instant{}}
	n.Clients = append(n.Clients, c)
	return c
}

// Living returns the processes that have not ended.
func (n *Network) Living() []*Client {
	living := make([]*Client, 0, len(n.Clients))
	for _, c := range n.Clients {
		if !c.closed {
			living = append(living, c)
		}
	}
	return living
}

// gone reports whether nothing will happen to the process any more but its timers.
func (c *Client) gone() bool { return c.closed && c.Pending() == 0 }

// ClientName returns the name of the client with an id.
func (n *Network) ClientName(id uint64) string {
	for _, c := range n.Clients {
		if uint64(c.id) == id {
			return c.name
		}
	}
	return fmt.Sprintf("client %d", id)
}

// Submit implements [ports.Network].
func (c *Client) Submit(
	to ports.Endpoint, hdr *ports.Header, req ports.Request, deadline ports.Instant, tok ports.Tok, sink ports.Sink,
) {
	if c.network.Interceptor != nil &&
		c.intercepted(Submission{To: to, Header: hdr, Request: req, Deadline: deadline, Tok: tok, Sink: sink}) {
		return
	}
	c.network.submit(c, to, hdr, req, deadline, tok, sink)
}

// Probe implements [ports.Network].
func (c *Client) Probe(to ports.Endpoint, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	n := c.network
	n.Monitor.Probing(c, to)
	q := c.detailedQuestion(deadline, tok, sink)
	q.probe, q.to = true, to
	switch s := n.Stores.Listener(to.Address); {
	case c.closed:
		n.refuse(q, n.Now(), ports.CauseClosed)
	case n.stranger(to.Address):
		n.tell(q, n.Now()+2*n.Travel())
	case s == nil:
		n.refuse(q, n.Now()+2*n.Travel(), ports.CauseConnection)
	case s.Hung || n.Now() < c.link(to.Address).blocked:
		n.refuse(q, deadline, ports.CauseTimeout)
	default:
		n.tell(q, n.Now()+2*n.Travel())
	}
}

// question begins something that is answered once.
func (c *Client) question(deadline ports.Instant, tok ports.Tok, sink ports.Sink) *question {
	q := c.network.questions.Take()
	q.client, q.deadline, q.tok, q.sink, q.place, q.uses = c, deadline, tok, sink, len(c.asked), 1
	c.asked = append(c.asked, q)
	return q
}

// detailedQuestion begins a question for something else than a timestamp.
func (c *Client) detailedQuestion(deadline ports.Instant, tok ports.Tok, sink ports.Sink) *question {
	q := c.question(deadline, tok, sink)
	q.details = &details{}
	return q
}

// Watch implements [ports.Network]. The simulated network has no facts of its own to report.
func (c *Client) Watch(ports.Sink) {}

// Forget implements [ports.Network].
func (c *Client) Forget(to ports.Endpoint) {
	for _, l := range c.links {
		if l.uses(to.Address) {
			c.network.reset(l, true, ports.CauseConnection)
		}
	}
}

// Timestamp implements [ports.Oracle].
func (c *Client) Timestamp(deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	c.network.ask(c.question(deadline, tok, sink), timestampAsked)
}

// Ask implements [ports.Placement].
func (c *Client) Ask(query *ports.Query, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	if !c.intercepted(Submission{Query: query, Deadline: deadline, Tok: tok, Sink: sink}) {
		c.submitQuery(query, deadline, tok, sink)
	}
}

func (c *Client) submitQuery(query *ports.Query, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	c.network.Monitor.Asked(c, query)
	q := c.detailedQuestion(deadline, tok, sink)
	q.placement, q.query = true, *query
	if q.lookup() {
		c.lookups++
	}
	q.query.Key, q.query.End = slices.Clone(query.Key), slices.Clone(query.End)
	c.network.ask(q, placementAsked)
}

// Now implements [ports.Timers].
func (c *Client) Now() ports.Instant { return c.network.Now() }

// Arm implements [ports.Timers].
func (c *Client) Arm(at ports.Instant, tok ports.Tok, sink ports.Sink) {
	if at == ports.Never {
		return
	}
	c.network.arm(c, max(at, c.network.Now()), tok, sink)
}

// Crash ends the process: its sinks get no more events, while what it has sent still arrives.
func (c *Client) Crash() {
	c.network.Note(kernel.NoteClientCrash, uint64(c.id), 0, 0)
	c.network.Printf("-- client %s crashes", c.name)
	c.crashed, c.closed = true, true
}

// Close ends the process in good order: what is in flight is Lost, and everything later is Unsent or Refused. Timers
// still fire.
func (c *Client) Close() {
	c.closed = true
	if c.network.Interceptor != nil {
		c.network.Interceptor.ClientClosed(c)
	}
	for _, l := range c.links {
		c.network.reset(l, true, ports.CauseClosed)
	}
	for _, q := range c.asked {
		c.network.refuse(q, c.network.Now(), ports.CauseClosed)
	}
}
