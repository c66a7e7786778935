package network

import (
	"github.com/tikvx/tikvx/ports"
)

// A proxy store forwards a whole stream without inspecting its requests. It sends no response while the target store is
// unreachable (tikv: src/server/proxy.rs).

var _ ports.Forwarder = (*Client)(nil)

// ProbeVia implements [ports.Forwarder]. Forwarded probes are not reported to the monitor.
func (c *Client) ProbeVia(to, via ports.Endpoint, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	n, l := c.network, c.linkVia(to.Address, via.Address)
	q := c.newDetailedQuery(deadline, tok, sink)
	q.isProbe, q.forwarded, q.to = true, true, to
	if n.Trace != nil {
		n.traceQuery(q)
	}
	switch {
	case c.closed:
		n.failQuery(q, n.Now(), ports.CauseClosed)
	case n.Stores.Listener(via.Address) == nil || c.uplink.Down():
		n.failQuery(q, n.Now()+2*n.Travel(), ports.CauseConnection)
	case n.unresponsive(l):
		n.failQuery(q, deadline, ports.CauseTimeout)
	default:
		n.respond(q, n.Now()+2*n.linkLatency(l))
	}
}

// linkLatency chooses the latency of a message on a link. A proxy doubles it.
func (n *Network) linkLatency(l *link) ports.Instant {
	t := n.Travel()
	if l.via != "" {
		t *= 2
	}
	return t
}

// forwardingBlocked reports whether the link goes through a proxy that cannot forward messages.
func (n *Network) forwardingBlocked(l *link) bool { return l.via != "" && n.proxyFails(l) }

func (n *Network) proxyFails(l *link) bool {
	proxy, s := n.Stores.Listener(l.via), n.Stores.Listener(l.address)
	return proxy == nil || s == nil || proxy.Hung || !n.Stores.Reach(proxy.ID, s.ID)
}

// onForwardingBlocked handles a request that its proxy cannot forward. A hung proxy forwards the request after it
// resumes.
func (n *Network) onForwardingBlocked(arrival *step) {
	c := arrival.call
	if proxy := n.Stores.Listener(c.link.via); proxy != nil && proxy.Hung {
		n.PileUp(c, proxy, arrival.clone())
		return
	}
	c.Underway = c.Underway && arrival.kind == stepDuplicate
	n.scheduleTimeouts(c)
}
