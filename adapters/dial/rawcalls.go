package dial

import (
	"context"
	"net"

	"google.golang.org/grpc/credentials"
)

// rawCalls returns credentials whose TCP connections read and write with raw system calls while they are busy. It
// changes nothing on other systems than Linux, nor with the race detector, which learns from ordinary calls that a read
// follows a write.
//
// The sockets never block, so that Go's scheduler need not know of these calls. An ordinary call that follows an idle
// moment wakes the runtime's monitor thread, which then polls every 20 µs. A client that mostly waits for answers
// spends a fifth of its CPU time on that.
func rawCalls(c credentials.TransportCredentials) credentials.TransportCredentials {
	return rawCredentials{c, newMonitorTimer()}
}

type rawCredentials struct {
	credentials.TransportCredentials
	monitor *monitorTimer
}

// ClientHandshake implements credentials.TransportCredentials.
func (r rawCredentials) ClientHandshake(
	ctx context.Context, authority string, conn net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	if tcp, ok := conn.(*net.TCPConn); ok && !raceDetector {
		conn = newSocket(tcp, r.monitor)
	}
	return r.TransportCredentials.ClientHandshake(ctx, authority, conn)
}

// Clone implements credentials.TransportCredentials.
func (r rawCredentials) Clone() credentials.TransportCredentials {
	return rawCredentials{r.TransportCredentials.Clone(), r.monitor}
}
