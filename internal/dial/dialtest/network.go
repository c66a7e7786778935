// Package dialtest makes adapter tests independent of the machine's load. For tests in the virtual time of
// [testing/synctest], it provides an in-memory network and a clock that simulates process pauses. For tests with real
// sockets, it provides a clock that excludes such pauses.
package dialtest

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
)

// Network connects clients and servers in memory. The zero value is ready for use. Safe for concurrent use.
type Network struct {
	mu        sync.Mutex
	listeners map[string]*Listener
}

// socketBuffer is the number of bytes that a connection holds in each direction.
const socketBuffer = 256 << 10

// Listen returns a listener at a new address.
func (n *Network) Listen() net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners == nil {
		n.listeners = map[string]*Listener{}
	}
	at := netip.AddrPortFrom(netip.IPv6Loopback(), uint16(1+len(n.listeners)))
	l := NewListener(net.TCPAddrFromAddrPort(at), socketBuffer)
	n.listeners[at.String()] = l
	return l
}

// DialContext connects to a listener of the network.
func (n *Network) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	n.mu.Lock()
	l, ok := n.listeners[address]
	n.mu.Unlock()
	if !ok {
		return nil, fmt.Errorf("no server at %s", address)
	}
	return l.DialContext(ctx)
}
