package pd

import (
	"context"
	"net"
)

// WithDial returns the configuration of a client whose connections dial makes.
func (c Config) WithDial(dial func(context.Context, string) (net.Conn, error)) Config {
	c.Dialer = dialFunc(dial)
	return c
}

type dialFunc func(context.Context, string) (net.Conn, error)

func (f dialFunc) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	return f(ctx, address)
}

// KeyspaceOf converts a keyspace that PD describes.
var KeyspaceOf = convertKeyspace
