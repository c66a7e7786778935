package dial

import (
	"net"

	"google.golang.org/grpc/credentials"
)

// RewordGoAway returns credentials whose connections rewrite "too_many_pings" to "too many pings" in a server's GOAWAY
// frame.
//
// The rewrite keeps gRPC from logging an error, which it does for the original text. The error would go to standard
// error unless the application has set another logger. That logger is process-wide and cannot be read back, so a
// library can neither change it for its own connections nor restore it. The original text also makes gRPC double its
// ping interval, which would still be too short for most servers that enforce a limit. Calls fail with the server's
// reason in either case.
func RewordGoAway(c credentials.TransportCredentials) credentials.TransportCredentials {
	return WrapConns(c, func(conn net.Conn) net.Conn { return &rewordingConn{Conn: conn} })
}

// rewordingConn replaces underscores with spaces in the debug text of GOAWAY frames. Only one goroutine may call Read.
type rewordingConn struct {
	net.Conn
	frames Frames
	// payloadRead is the number of bytes of the current frame's payload that have been read.
	payloadRead int
}

// goAwayTextOffset is the offset of the debug text in a GOAWAY payload, after the last stream ID and the error code.
const goAwayTextOffset = 8

// Read implements net.Conn.
func (c *rewordingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	for rest := b[:n]; len(rest) > 0; {
		parsed, payload := c.frames.Next(rest)
		switch {
		case !payload:
			c.payloadRead = 0
		case c.frames.IsGoAway():
			c.reword(rest[:parsed])
		}
		rest = rest[parsed:]
	}
	return n, err
}

// reword rewrites the next part of a GOAWAY payload in place.
func (c *rewordingConn) reword(part []byte) {
	for i := range part {
		if c.payloadRead++; c.payloadRead > goAwayTextOffset && part[i] == '_' {
			part[i] = ' '
		}
	}
}
