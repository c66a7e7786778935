package grpc

import (
	"net"
	"sync/atomic"

	"github.com/tikvx/tikvx/internal/dial"
)

// readProgress is a counter that grows whenever part of a response is read on a link's BatchCommands stream. gRPC only
// delivers whole messages, and receiving a large message can take longer than the liveness timeouts. The value has no
// unit.
type readProgress struct{ atomic.Uint64 }

// batchStream is the HTTP/2 stream ID of BatchCommands, which is the first stream on its connection.
const batchStream = 1

// trackedConn parses the HTTP/2 frames that are read from a connection to update progress and to call onGoAway. It
// calls onWrite after each write. Only one goroutine may call Read.
type trackedConn struct {
	net.Conn
	progress *readProgress
	frames   dial.Frames
	onWrite  func()
	onGoAway func()
}

// Write implements net.Conn.
func (c *trackedConn) Write(b []byte) (int, error) {
	defer c.onWrite()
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
		if payload && c.frames.IsGoAway() {
			c.onGoAway()
		}
		b = b[n:]
	}
}
