//go:build unix || windows

package net

import (
	"context"
	"internal/poll"
	"runtime"
	"syscall"
	"time"
)

// simStack is the network of the caller's start: see Stack in package hostnet.
type simStack interface {
	Dial(context.Context, *TCPAddr) (Conn, error)
	Listen(*TCPAddr) (Listener, error)
	Lookup(name string) ([]IPAddr, error)
	IP() IP
}

// simNetwork returns nil unless the caller's run has a host.
func simNetwork() simStack {
	n, _ := runtime.SimEnv().(simStack)
	return n
}

// simSocket replaces socket.
func simSocket(ctx context.Context, n simStack, network string, local, remote sockaddr) (*netFD, error) {
	if to, ok := remote.(*TCPAddr); ok {
		c, err := n.Dial(ctx, to)
		return simConnFD(network, c, mapErr(err))
	}
	at, ok := local.(*TCPAddr)
	if !ok {
		return nil, UnknownNetworkError(network + ": a simulated run with hosts has only TCP")
	}
	l, err := n.Listen(at)
	if err != nil {
		return nil, err
	}
	return simFD(network, simListener{l: l}, l.Addr(), nil), nil
}

func simFD(network string, c poll.SimConn, local, remote Addr) *netFD {
	fd := &netFD{net: network, family: syscall.AF_INET, sotype: syscall.SOCK_STREAM, laddr: local, raddr: remote}
	fd.pfd.Sim = &poll.SimSocket{SimConn: c}
	fd.pfd.Sysfd-- // a method without an edit fails, and does not reach descriptor 0
	return fd
}

func simConnFD(network string, c Conn, err error) (*netFD, error) {
	if err != nil {
		return nil, err
	}
	return simFD(network, c.(poll.SimConn), c.LocalAddr(), c.RemoteAddr()), nil
}

// simListener is the socket of a listener. Package net calls only these two of its methods.
type simListener struct {
	poll.SimConn
	l Listener
}

func (l simListener) Close() error { return l.l.Close() }

func (l simListener) SetDeadline(t time.Time) error {
	return l.l.(interface{ SetDeadline(time.Time) error }).SetDeadline(t)
}

func (fd *netFD) simAccept() (*netFD, error) {
	c, err := fd.pfd.Sim.SimConn.(simListener).l.Accept()
	return simConnFD(fd.net, c, err)
}

func simLookupHost(n simStack, name string) (hosts []string, _ error) {
	ips, err := n.Lookup(name)
	for _, ip := range ips {
		hosts = append(hosts, ip.String())
	}
	return hosts, err
}

// simNoRecord is the error of each other query for a name.
func simNoRecord(name string) error { return newDNSError(errNoSuchHost, name, "") }

// simLookupPort keeps a run from the C library, whose calls are limited by a process-wide channel.
func simLookupPort(r *Resolver, ctx context.Context, network, service string) (int, error) {
	if simNetwork() != nil {
		return lookupPortMap(network, service)
	}
	return r.lookupPort(ctx, network, service)
}

const simLoopback, simEthernet = 1, 2

func simInterfaceTable(index int) ([]Interface, error) {
	n := simNetwork()
	if n == nil {
		return interfaceTable(index)
	}
	return []Interface{
		{Index: simLoopback, MTU: 65536, Name: "lo", Flags: FlagUp | FlagLoopback | FlagRunning},
		{
			Index: simEthernet, MTU: 1500, Name: "eth0", Flags: FlagUp | FlagBroadcast | FlagMulticast | FlagRunning,
			HardwareAddr: append(HardwareAddr{2, 0}, n.IP().To4()...),
		},
	}, nil
}

// simInterfaceAddrTable returns the addresses of an interface, or of all if ifi is nil.
func simInterfaceAddrTable(ifi *Interface) (addrs []Addr, _ error) {
	n := simNetwork()
	if n == nil {
		return interfaceAddrTable(ifi)
	}
	if ifi == nil || ifi.Index == simLoopback {
		addrs = append(addrs, &IPNet{IP: IPv4(127, 0, 0, 1), Mask: CIDRMask(8, 32)})
	}
	if ifi == nil || ifi.Index == simEthernet {
		addrs = append(addrs, &IPNet{IP: n.IP(), Mask: CIDRMask(8, 32)})
	}
	return addrs, nil
}
