package dial

import (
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
	monitor := newMonitorTimer()
	return wrapping{TransportCredentials: c, plain: func(conn net.Conn) net.Conn {
		if tcp, ok := conn.(*net.TCPConn); ok && !raceDetector {
			return newSocket(tcp, monitor)
		}
		return conn
	}}
}
