package network

import (
	"cmp"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/store"
	"github.com/tikvx/tikvx/ports"
)

// link is the connection of a client to an address. Requests and replies keep their order on it, but a store may
// execute in another order.
type link struct {
	client  *Client
	address string
	// via is the address of the store that passes the messages on, empty if there is none.
	via   string
	open  bool
	calls []*Call
	// there and back are the instants at which the last message in each direction arrives.
	there, back ports.Instant
	// blocked is until when nothing gets through between the two machines.
	blocked ports.Instant
	// listener is the store that ran at the address when the network had counted so many turnovers; nil if none did.
	listener  *store.Store
	turnovers uint64
}

// link returns the connection to an address.
func (c *Client) link(address string) *link { return c.linkVia(address, "") }

// linkTo is linkVia for a request. The id of its store says which link to try first, which saves comparing addresses
// that differ.
func (c *Client) linkTo(to ports.Endpoint, via string) *link {
	recent := &c.recent[uint(to.Store)%uint(len(c.recent))]
	if l := *recent; l == nil || l.address != to.Address || l.via != via {
		*recent = c.linkVia(to.Address, via)
	}
	return *recent
}

// linkVia returns the connection to an address through another one, or the direct one if via is empty.
func (c *Client) linkVia(address, via string) *link {
	for _, l := range c.links {
		if l.address == address && l.via == via {
			return l
		}
	}
	l := &link{client: c, address: address, via: via}
	if via != "" {
		l.blocked = c.link(via).blocked
	}
	c.links = append(c.links, l)
	return l
}

// dialed returns the address to which the client connects.
func (l *link) dialed() string { return cmp.Or(l.via, l.address) }

// uses reports whether messages go to an address, or through it.
func (l *link) uses(address string) bool { return l.address == address || l.dialed() == address }

// listener returns the running store at the address of a link, nil if there is none.
func (n *Network) listener(l *link) *store.Store {
	if l.listener == nil || l.turnovers != n.turnovers {
		l.listener, l.turnovers = n.Stores.Listener(l.address), n.turnovers
	}
	return l.listener
}

// silent reports whether nothing is answered on a link, although it does not break.
func (n *Network) silent(l *link) bool {
	s := n.Stores.Listener(l.address)
	return s != nil && s.Hung || n.Now() < l.blocked || n.interrupted(l)
}

func (l *link) freeze(way Way, until ports.Instant) {
	if way != ToClient {
		l.there = max(l.there, until)
	}
	if way != ToStore {
		l.back = max(l.back, until)
	}
}

// Way is a direction of messages.
type Way uint8

// The ways of a message.
const (
	BothWays Way = iota
	ToStore
	ToClient
	ways
)

// Ways is the number of ways.
const Ways = int(ways)

// Freeze stops all messages on a client's connection to an address until an instant; they arrive afterwards.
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

// block freezes a link, and keeps it from being opened.
func (n *Network) block(l *link, way Way, until ports.Instant) {
	l.freeze(way, until)
	l.blocked = max(l.blocked, until)
	for _, waiting := range slices.Clone(l.calls) {
		if waiting.sent {
			n.Silence(waiting)
		}
	}
}
