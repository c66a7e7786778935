package dial

import (
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
)

// DelayPingReplies returns credentials whose connections acknowledge the HTTP/2 pings of a server after pingReplyDelay.
//
// To estimate the bandwidth, PD and other grpc-go servers send a ping whenever they receive a message and no earlier
// ping is outstanding. Acknowledging each ping at once would double the system calls of short requests. The delay is
// safe, because a server waits for seconds before it treats the connection as broken.
func DelayPingReplies(c credentials.TransportCredentials) credentials.TransportCredentials {
	return WrapConns(c, func(conn net.Conn) net.Conn { return newDelayingConn(conn) })
}

const pingReplyDelay = 50 * time.Millisecond

// delayingConn is the client side of an HTTP/2 connection that delays ping acknowledgements.
type delayingConn struct {
	net.Conn

	mu     sync.Mutex
	frames Frames
	// replies holds the delayed acknowledgements, which are sent when timer fires. If a frame is partly written at that
	// time, repliesDue is set and the acknowledgements are sent after the frame.
	replies    []byte
	timer      *time.Timer
	repliesDue bool
}

const (
	// clientPreface is the length of the HTTP/2 connection preface, which precedes the client's first frame.
	clientPreface = 24
	pingLength    = headerLength + 8
	ackFlag       = 1
)

func newDelayingConn(conn net.Conn) *delayingConn {
	return &delayingConn{Conn: conn, frames: Frames{payloadLeft: clientPreface}}
}

// Write implements net.Conn. It only delays an acknowledgement that fills the whole write, as it does when gRPC has
// nothing else to send.
func (c *delayingConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.frames.atBoundary() && len(b) == pingLength && b[3] == pingFrame && b[4]&ackFlag != 0 {
		c.delay(b)
		return len(b), nil
	}
	n, err := c.Conn.Write(b)
	for rest := b[:n]; len(rest) > 0; {
		parsed, _ := c.frames.Next(rest)
		rest = rest[parsed:]
	}
	if err == nil && c.repliesDue && c.frames.atBoundary() {
		err = c.sendReplies()
	}
	return n, err
}

// delay buffers a ping acknowledgement and arms the timer. c.mu must be held.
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
	if !c.frames.atBoundary() {
		c.repliesDue = true
		return
	}
	// gRPC sees a connection error on its next read or write.
	_ = c.sendReplies()
}

// sendReplies writes the delayed acknowledgements. It must be called at a frame boundary, with c.mu held.
func (c *delayingConn) sendReplies() error {
	_, err := c.Conn.Write(c.replies)
	c.replies, c.repliesDue = c.replies[:0], false
	return err
}

// Close implements net.Conn.
func (c *delayingConn) Close() error {
	err := c.Conn.Close() // before locking, because Close interrupts a blocked Write that holds c.mu
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer != nil {
		c.timer.Stop()
	}
	return err
}
