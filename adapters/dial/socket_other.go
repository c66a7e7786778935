//go:build !linux

package dial

import "net"

func newSocket(conn *net.TCPConn) net.Conn { return conn }
