package dial

import (
	"context"
	"net"

	"google.golang.org/grpc/credentials"
)

// WrapConns returns credentials that pass each connection through wrap after its handshake, where HTTP/2 can be read.
func WrapConns(c credentials.TransportCredentials, wrap func(net.Conn) net.Conn) credentials.TransportCredentials {
	return wrapping{TransportCredentials: c, secured: wrap}
}

// wrapping passes a connection through plain before its handshake, and through secured after it. Each may be nil.
type wrapping struct {
	credentials.TransportCredentials
	plain, secured func(net.Conn) net.Conn
}

// ClientHandshake implements credentials.TransportCredentials.
func (w wrapping) ClientHandshake(
	ctx context.Context, authority string, conn net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	if w.plain != nil {
		conn = w.plain(conn)
	}
	conn, info, err := w.TransportCredentials.ClientHandshake(ctx, authority, conn)
	if err == nil && w.secured != nil {
		conn = w.secured(conn)
	}
	return conn, info, err
}

// Clone implements credentials.TransportCredentials.
func (w wrapping) Clone() credentials.TransportCredentials {
	w.TransportCredentials = w.TransportCredentials.Clone()
	return w
}
