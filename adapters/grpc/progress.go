package grpc

import (
	"net"
	"sync/atomic"

	"github.com/tikvx/tikvx/adapters/dial"
)

// readProgress changes whenever a part of an answer is read on a link's BatchCommands stream. gRPC delivers whole
// messages only, and the time to receive a large one can exceed the limits of silence. The value has no unit.
type readProgress struct{ atomic.Uint64 }

// batchStream is BatchCommands, the first stream of its connection.
const batchStream = 1

// trackedConn follows the HTTP/2 frames that are read from a connection, and reports writes. One goroutine reads it.
type trackedConn struct {
	net.Conn
	progress *readProgress
	frames   dial.Frames
	written  func()
}

// Write implements net.Conn.
func (c *trackedConn) Write(b []byte) (int, error) {
	defer c.written()
	return c.Conn.Write(b)
}

// Read implements net.Conn.
func (c *trackedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.track(b[:n])
	return n, err
}

// track parses the bytes that were read.
func (c *trackedConn) track(b []byte) {
	for len(b) > 0 {
		n, payload := c.frames.Next(b)
		if payload && c.frames.Type == dial.DataFrame && c.frames.Stream == batchStream {
			c.progress.Add(1)
		}
		b = b[n:]
	}
}
