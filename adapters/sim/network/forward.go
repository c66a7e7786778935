package network

import (
	"github.com/tikvx/tikvx/ports"
)

// A proxy passes a whole stream on and looks at no request. It answers nothing while it cannot reach the store (tikv:
// src/server/proxy.rs).

var _ ports.Forwarder = (*Client)(nil)

// ProbeVia implements [ports.Forwarder]. Monitors are not shown such probes.
func (c *Client) ProbeVia(to, via ports.Endpoint, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	n, l := c.network, c.linkVia(to.Address, via.Address)
	q := c.detailedQuestion(deadline, tok, sink)
	q.probe, q.forwarded, q.to = true, true, to
	switch {
	case c.closed:
		n.refuse(q, n.Now(), ports.CauseClosed)
	case n.Stores.Listener(via.Address) == nil:
		n.refuse(q, n.Now()+2*n.Travel(), ports.CauseConnection)
	case n.silent(l):
		n.refuse(q, deadline, ports.CauseTimeout)
	default:
		n.tell(q, n.Now()+2*n.travel(l))
	}
}

// travel returns how long a message takes on a link.
func (n *Network) travel(l *link) ports.Instant {
	t := n.Travel()
	if l.via != "" {
		t *= 2
	}
	return t
}

// interrupted reports whether a link has a proxy that passes nothing on.
func (n *Network) interrupted(l *link) bool { return l.via != "" && n.proxyFails(l) }

func (n *Network) proxyFails(l *link) bool {
	proxy, s := n.Stores.Listener(l.via), n.Stores.Listener(l.address)
	return proxy == nil || s == nil || proxy.Hung || !n.Stores.Reach(proxy.ID, s.ID)
}

// onInterrupted handles a request that its proxy does not pass on. A proxy that hangs does so when it goes on.
func (n *Network) onInterrupted(arrival *step) {
	c := arrival.call
	if proxy := n.Stores.Listener(c.link.via); proxy != nil && proxy.Hung {
		n.PileUp(c, proxy, arrival.kept())
		return
	}
	c.Underway = c.Underway && arrival.kind == stepDuplicate
	n.expectSilence(c)
}
