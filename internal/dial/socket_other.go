//go:build !linux || 386

package dial

import "net"

func newSocket(conn *net.TCPConn, _ *monitorTimer) net.Conn { return conn }
