package dial

import (
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
)

// DelayPingReplies returns credentials whose connections answer the HTTP/2 pings of a server after pingReplyDelay.
//
// To measure the bandwidth, PD and other servers that are written with grpc-go ping when they receive a message, unless
// an earlier ping is still unanswered. If each of them were answered at once, short requests would cost twice the
// system calls. A server waits for seconds before it takes a missing answer for a broken connection.
func DelayPingReplies(c credentials.TransportCredentials) credentials.TransportCredentials {
	return WrapConns(c, func(conn net.Conn) net.Conn { return newDelayingConn(conn) })
}

const pingReplyDelay = 50 * time.Millisecond

// delayingConn is the client's side of an HTTP/2 connection that sends replies to pings late.
type delayingConn struct {
	net.Conn

	mu     sync.Mutex
	frames Frames
	// replies are sent when timer fires, or after the frame that is incomplete at that moment: due is set then.
	replies []byte
	timer   *time.Timer
	due     bool
}

const (
	// clientPreface is the length of what a client sends before its first frame.
	clientPreface = 24
	pingLength    = headerLength + 8
	ackFlag       = 1
)

func newDelayingConn(conn net.Conn) *delayingConn {
	return &delayingConn{Conn: conn, frames: Frames{payloadLeft: clientPreface}}
}

// Write implements net.Conn. gRPC writes the reply to a ping by itself when it has nothing else to send.
func (c *delayingConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.frames.between() && len(b) == pingLength && b[3] == pingFrame && b[4]&ackFlag != 0 {
		c.delay(b)
		return len(b), nil
	}
	n, err := c.Conn.Write(b)
	for rest := b[:n]; len(rest) > 0; {
		parsed, _ := c.frames.Next(rest)
		rest = rest[parsed:]
	}
	if err == nil && c.due && c.frames.between() {
		err = c.sendReplies()
	}
	return n, err
}

// delay keeps a reply. The lock is held.
func (c *delayingConn) delay(reply []byte) {
	if len(c.replies) == 0 {
		if c.timer == nil {
			c.timer = time.AfterFunc(pingReplyDelay, c.onTimer)
		} else {
			c.timer.Reset(pingReplyDelay)
		}
	}
	c.replies = append(c.replies, reply...)
}

func (c *delayingConn) onTimer() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.frames.between() {
		c.due = true
		return
	}
	// gRPC gets the error at its next write, and when it reads.
	_ = c.sendReplies()
}

// sendReplies is called between two frames. The lock is held.
func (c *delayingConn) sendReplies() error {
	_, err := c.Conn.Write(c.replies)
	c.replies, c.due = c.replies[:0], false
	return err
}

// Close implements net.Conn.
func (c *delayingConn) Close() error {
	err := c.Conn.Close() // first, because it ends a write that holds the lock
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer != nil {
		c.timer.Stop()
	}
	return err
}
