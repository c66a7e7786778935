package dial

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc/credentials"
)

// closeGrace is how long a connection may take to close gracefully.
const closeGrace = 100 * time.Millisecond

// CloseWith returns credentials whose sockets are closed shortly after ctx is done, even if a write is blocked.
// Otherwise closing a connection with a full send buffer is slow: gRPC and TLS each wait 5 s to send their last
// message.
func CloseWith(ctx context.Context, c credentials.TransportCredentials) credentials.TransportCredentials {
	return closingCredentials{TransportCredentials: c, lifetime: ctx}
}

type closingCredentials struct {
	credentials.TransportCredentials
	lifetime context.Context
}

// ClientHandshake implements credentials.TransportCredentials.
func (c closingCredentials) ClientHandshake(
	ctx context.Context, authority string, socket net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ClientHandshake(ctx, authority, socket)
	if err != nil {
		return nil, nil, err
	}
	open, onClosed := context.WithCancel(context.Background())
	stop := context.AfterFunc(c.lifetime, func() {
		select {
		case <-open.Done():
		case <-time.After(closeGrace):
			_ = socket.Close() // the blocked write reports the error
		}
	})
	return &closingConn{Conn: conn, release: func() {
		stop()
		onClosed()
	}}, info, nil
}

// Clone implements credentials.TransportCredentials.
func (c closingCredentials) Clone() credentials.TransportCredentials {
	return CloseWith(c.lifetime, c.TransportCredentials.Clone())
}

// closingConn calls release when it has been closed.
type closingConn struct {
	net.Conn
	release func()
}

// Close implements net.Conn.
func (c *closingConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}
