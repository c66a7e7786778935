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

// Transport configures how a client's connections are dialed, read and written. The zero value is the default.
type Transport struct {
	// Dialer, if set, replaces the operating system's resolver and network, and the proxy of HTTPS_PROXY.
	Dialer Dialer
	// NoRawSyscalls disables raw system calls, so that package net does all reads and writes.
	NoRawSyscalls bool
	// NoFrameEdits disables [DelayPingReplies] and [RewordGoAway].
	NoFrameEdits bool
}

// Credentials wraps security with the behaviour common to all of a client's connections, as far as t does not disable
// it: [DelayPingReplies], [RewordGoAway], and raw system calls on Linux.
func (t Transport) Credentials(security credentials.TransportCredentials) credentials.TransportCredentials {
	if !t.NoRawSyscalls {
		security = rawCalls(security)
	}
	if t.NoFrameEdits {
		return security
	}
	return DelayPingReplies(RewordGoAway(security))
}

// Option returns the gRPC dial option that installs t.Dialer, or an empty option if t.Dialer is nil.
func (t Transport) Option() grpc.DialOption {
	if t.Dialer == nil {
		return grpc.EmptyDialOption{}
	}
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		return t.DialContext(ctx, "tcp", address)
	})
}

var errNoConn = errors.New("the dialer returned neither a connection nor an error")

// DialContext calls t.Dialer, which must be set. It converts a panic of the dialer to an error, because the dialer runs
// on gRPC's goroutines, where the application could not recover.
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

// Reason is like the function [Reason], but does not mention a proxy if t.Dialer is set.
func (t Transport) Reason(address string, err error) string {
	if t.Dialer != nil {
		return strings.TrimPrefix(Text(err), address+": ")
	}
	return Reason(address, err)
}
