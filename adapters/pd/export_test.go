package pd

import (
	"context"
	"net"
)

// WithDial returns a copy of c that makes its connections with dial.
func (c Config) WithDial(dial func(context.Context, string) (net.Conn, error)) Config {
	c.Dialer = dialFunc(dial)
	return c
}

type dialFunc func(context.Context, string) (net.Conn, error)

func (f dialFunc) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	return f(ctx, address)
}

// KeyspaceOf exposes convertKeyspace to the external tests.
var KeyspaceOf = convertKeyspace
