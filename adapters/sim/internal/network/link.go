package network

import (
	"cmp"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/internal/store"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// link is the connection of a client to an address. Requests and replies keep their order on it, but a store may
// execute the requests in another order.
type link struct {
	client  *Client
	address string
	// via is the address of the proxy store, or empty for a direct connection.
	via   string
	open  bool
	calls []*Call
	// streams are the open streams that have delivered their first reply.
	streams []*Stream
	// feeds are the open change feeds from the store. They use a connection of their own, but the link's faults apply to
	// them too. frozenToStore and frozenToClient are the times until which that connection is stalled in each direction.
	feeds                         []*Feed
	frozenToStore, frozenToClient ports.Instant
	// requestArrival and replyArrival are the arrival times of the last message in each direction.
	requestArrival, replyArrival ports.Instant
	// blockedUntil is the end of a network partition between the client and the store.
	blockedUntil ports.Instant
	// listener caches the store that runs at the address, or nil. It is valid while topologyGen equals the network's
	// topologyGen.
	listener    *store.Store
	topologyGen uint64
}

// link returns the connection to an address.
func (c *Client) link(address string) *link { return c.linkVia(address, "") }

// linkTo is linkVia with a cache that is indexed by store ID, which avoids most address comparisons.
func (c *Client) linkTo(to ports.Endpoint, via string) *link {
	recent := &c.recentLinks[uint(to.Store)%uint(len(c.recentLinks))]
	if l := *recent; l == nil || l.address != to.Address || l.via != via {
		*recent = c.linkVia(to.Address, via)
	}
	return *recent
}

// linkVia returns the connection to address through the proxy via, or the direct connection if via is empty.
func (c *Client) linkVia(address, via string) *link {
	for _, l := range c.links {
		if l.address == address && l.via == via {
			return l
		}
	}
	l := &link{client: c, address: address, via: via}
	if via != "" {
		l.blockedUntil = c.link(via).blockedUntil
	}
	c.links = append(c.links, l)
	return l
}

// dialed returns the address to which the client connects.
func (l *link) dialed() string { return cmp.Or(l.via, l.address) }

// uses reports whether address is the link's target or its proxy.
func (l *link) uses(address string) bool { return l.address == address || l.dialed() == address }

// listener returns the running store at the address of a link, nil if there is none.
func (n *Network) listener(l *link) *store.Store {
	if l.listener == nil || l.topologyGen != n.topologyGen {
		l.listener, l.topologyGen = n.Stores.Listener(l.address), n.topologyGen
	}
	return l.listener
}

// unresponsive reports whether the link delivers no replies although it is not broken.
func (n *Network) unresponsive(l *link) bool {
	s := n.Stores.Listener(l.address)
	return s != nil && s.Hung || n.Now() < l.blockedUntil || n.forwardingBlocked(l)
}

func (l *link) freeze(way Way, until ports.Instant) {
	if way != ToClient {
		l.requestArrival, l.frozenToStore = max(l.requestArrival, until), max(l.frozenToStore, until)
	}
	if way != ToStore {
		l.replyArrival, l.frozenToClient = max(l.replyArrival, until), max(l.frozenToClient, until)
	}
}

// Way is a direction of messages.
type Way uint8

// The directions of a connection.
const (
	BothWays Way = iota
	ToStore
	ToClient
	ways
)

// String implements [fmt.Stringer].
func (w Way) String() string {
	return enum.Name(w, "Way", []string{BothWays: "both ways", ToStore: "to store", ToClient: "to client"})
}

// Ways is the number of Way values.
const Ways = int(ways)

// Freeze stalls a client's connection to an address until the given time. The held messages arrive afterwards.
func (n *Network) Freeze(c *Client, address string, way Way, until ports.Instant) {
	c.link(address).freeze(way, until)
}

// Disconnect is Freeze for all connections to an address, including new ones.
func (n *Network) Disconnect(c *Client, address string, way Way, until ports.Instant) {
	n.block(c.link(address), way, until)
	for _, l := range c.links {
		if l.via == address {
			n.block(l, way, until)
		}
	}
}

// block freezes a link and also blocks connection attempts on it.
func (n *Network) block(l *link, way Way, until ports.Instant) {
	l.freeze(way, until)
	l.blockedUntil = max(l.blockedUntil, until)
	for _, waiting := range slices.Clone(l.calls) {
		if waiting.sent {
			n.Silence(waiting)
		}
	}
}
