package app

import (
	"context"
	"net"
)

// WithDialer makes the client call dial for all connections to PD, to PD's timestamp service and to the stores. dial
// receives host:port as given to Open or as the server advertises it, with the host name unresolved. It may connect
// anywhere: to a forwarded port, through a tunnel, or to a Unix socket. The default, which nil restores, is TCP,
// through the proxy in HTTPS_PROXY if that is set.
//
// dial is called concurrently, and must return when ctx ends; the connection must outlive ctx. Its error, or its panic,
// counts as a refused connection. TLS runs over the returned connection, and verifies the server's certificate for the
// host that dial was given, unless [WithTLSConfig] sets a ServerName.
func WithDialer(dial func(ctx context.Context, address string) (net.Conn, error)) ClientOption {
	return &dialerOption{dial}
}

// dialerOption is used as a pointer, so that [Connection] stays comparable.
type dialerOption struct {
	dial func(ctx context.Context, address string) (net.Conn, error)
}

func (o *dialerOption) applyClient(s *clientSettings) {
	s.connection.Dialer = nil
	if o.dial != nil {
		s.connection.Dialer = o
	}
}

// DialContext implements the Dialer of a [Connection].
func (o *dialerOption) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	return o.dial(ctx, address)
}

// WithoutRawSyscalls leaves all reads and writes of the client's sockets to package net. By default, on Linux, they are
// raw system calls that bypass Go's scheduler, which saves up to a fifth of the CPU time of a client that mostly waits.
// Use this option where system calls are slow or intercepted, as in a sandbox or under a tracer: during a raw call no
// other goroutine gets the thread's processor, and Go's garbage collector cannot stop the program.
func WithoutRawSyscalls() ClientOption { return noRawSyscalls{} }

type noRawSyscalls struct{}

func (noRawSyscalls) applyClient(s *clientSettings) { s.connection.NoRawSyscalls = true }
