package dial

import (
	"net"

	"google.golang.org/grpc/credentials"
)

// RewordGoAway returns credentials on whose connections servers say "too many pings" instead of "too_many_pings" when
// they end a connection.
//
// gRPC prints an error for the second text, to the standard error output of the process unless the application has
// chosen another logger. That choice holds for the whole process and cannot be looked up, so that a library can neither
// change it for its own connections nor put it back. The text also makes gRPC ping half as often from then on, which
// few of the servers that complain would accept either. Calls fail with the server's reason in both cases.
func RewordGoAway(c credentials.TransportCredentials) credentials.TransportCredentials {
	return WrapConns(c, func(conn net.Conn) net.Conn { return &rewordingConn{Conn: conn} })
}

// rewordingConn changes underscores in the texts of GOAWAY frames to spaces. One goroutine reads it.
type rewordingConn struct {
	net.Conn
	frames Frames
	// read is the number of bytes that were read of the current frame's payload.
	read int
}

// goAwayText is where the text begins in the payload of a GOAWAY frame, behind the last stream and the error code.
const goAwayText = 8

// Read implements net.Conn.
func (c *rewordingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	for rest := b[:n]; len(rest) > 0; {
		parsed, payload := c.frames.Next(rest)
		switch {
		case !payload:
			c.read = 0
		case c.frames.Type == goAwayFrame:
			c.reword(rest[:parsed])
		}
		rest = rest[parsed:]
	}
	return n, err
}

// reword changes the next part of a frame's payload.
func (c *rewordingConn) reword(part []byte) {
	for i := range part {
		if c.read++; c.read > goAwayText && part[i] == '_' {
			part[i] = ' '
		}
	}
}
