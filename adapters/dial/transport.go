package dial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

// Dialer makes connections, as a [net.Dialer] does. The network is always "tcp".
type Dialer interface {
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

// Transport says how the connections of a client are made, read and written. The zero value is the default.
type Transport struct {
	// Dialer, if set, replaces the operating system's resolver and network, and the proxy of HTTPS_PROXY.
	Dialer Dialer
	// NoRawSyscalls leaves all reads and writes to package net.
	NoRawSyscalls bool
}

// Credentials adds to transport security what all connections of a client have: [DelayPingReplies], [RewordGoAway], and
// raw system calls on Linux unless they are switched off.
func (t Transport) Credentials(security credentials.TransportCredentials) credentials.TransportCredentials {
	if !t.NoRawSyscalls {
		security = rawCalls(security)
	}
	return DelayPingReplies(RewordGoAway(security))
}

// Option returns the option with which gRPC uses the dialer, if there is one.
func (t Transport) Option() grpc.DialOption {
	if t.Dialer == nil {
		return grpc.EmptyDialOption{}
	}
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		return t.DialContext(ctx, "tcp", address)
	})
}

var errNoConn = errors.New("the dialer returned neither a connection nor an error")

// DialContext calls the dialer, which must be set. Its panic is an error: it runs on goroutines of gRPC, where the
// program could not recover.
func (t Transport) DialContext(ctx context.Context, network, address string) (conn net.Conn, err error) {
	defer func() {
		if r := recover(); r != nil {
			conn, err = nil, fmt.Errorf("the dialer panicked: %v", r)
		}
	}()
	conn, err = t.Dialer.DialContext(ctx, network, address)
	if conn == nil && err == nil {
		err = errNoConn
	}
	return conn, err
}

// Reason is [Reason] for a connection of this transport: with a dialer, it names no proxy.
func (t Transport) Reason(address string, err error) string {
	if t.Dialer != nil {
		return strings.TrimPrefix(Text(err), address+": ")
	}
	return Reason(address, err)
}
