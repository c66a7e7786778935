package dial

import (
	"net"

	"google.golang.org/grpc/credentials"
)

// rawCalls returns credentials whose TCP connections read and write with raw system calls while they are busy. It has
// no effect outside Linux, or on 386, where package syscall has no numbers for the calls on sockets. It also has no
// effect under the race detector, which relies on ordinary system calls to order a read after a write.
//
// These calls never block, so the Go scheduler need not know about them. An ordinary system call after an idle period
// wakes the runtime's monitor thread (sysmon), which then polls every 20 µs. This polling costs a mostly idle client a
// fifth of its CPU time.
func rawCalls(c credentials.TransportCredentials) credentials.TransportCredentials {
	monitor := newMonitorTimer()
	return wrappingCredentials{TransportCredentials: c, beforeHandshake: func(conn net.Conn) net.Conn {
		if tcp, ok := conn.(*net.TCPConn); ok && !raceDetector {
			return newSocket(tcp, monitor)
		}
		return conn
	}}
}
