package dial

import (
	"context"
	"net"

	"google.golang.org/grpc/credentials"
)

// WrapConns returns credentials that pass each connection through wrap after the handshake, so that the wrapper sees
// unencrypted HTTP/2.
func WrapConns(c credentials.TransportCredentials, wrap func(net.Conn) net.Conn) credentials.TransportCredentials {
	return wrappingCredentials{TransportCredentials: c, afterHandshake: wrap}
}

// wrappingCredentials passes a connection through beforeHandshake and afterHandshake. Either function may be nil.
type wrappingCredentials struct {
	credentials.TransportCredentials
	beforeHandshake, afterHandshake func(net.Conn) net.Conn
}

// ClientHandshake implements credentials.TransportCredentials.
func (w wrappingCredentials) ClientHandshake(
	ctx context.Context, authority string, conn net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	if w.beforeHandshake != nil {
		conn = w.beforeHandshake(conn)
	}
	conn, info, err := w.TransportCredentials.ClientHandshake(ctx, authority, conn)
	if err == nil && w.afterHandshake != nil {
		conn = w.afterHandshake(conn)
	}
	return conn, info, err
}

// Clone implements credentials.TransportCredentials.
func (w wrappingCredentials) Clone() credentials.TransportCredentials {
	w.TransportCredentials = w.TransportCredentials.Clone()
	return w
}
