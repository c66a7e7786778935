package dialtest

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// conn is one end of an in-memory connection.
type conn struct{ in, out *pipe }

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	p := c.in
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		switch {
		case p.reader.closed:
			return 0, io.ErrClosedPipe
		case p.reader.expired():
			return 0, os.ErrDeadlineExceeded
		case p.data.Len() > 0:
			p.changed.Broadcast()
			return p.data.Read(b)
		case p.writer.closed:
			return 0, io.EOF
		}
		p.changed.Wait()
	}
}

// Write implements net.Conn. It blocks while the buffer is full.
func (c *conn) Write(b []byte) (n int, err error) {
	p := c.out
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		switch room := p.capacity - p.data.Len(); {
		case p.reader.closed || p.writer.closed:
			return n, io.ErrClosedPipe
		case p.writer.expired():
			return n, os.ErrDeadlineExceeded
		case room > 0 || len(b) == 0:
			written, _ := p.data.Write(b[n:min(n+room, len(b))])
			n += written
			p.changed.Broadcast()
			if n == len(b) {
				return n, nil
			}
		default:
			p.changed.Wait()
		}
	}
}

// Close implements net.Conn. The other end can still read what was written.
func (c *conn) Close() error {
	c.in.change(func() { c.in.reader.closed = true })
	c.out.change(func() { c.out.writer.closed = true })
	return nil
}

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	c.in.setDeadline(&c.in.reader, t)
	return c.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.setDeadline(&c.in.reader, t)
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.setDeadline(&c.out.writer, t)
	return nil
}

// LocalAddr implements net.Conn.
func (*conn) LocalAddr() net.Addr { return &net.UnixAddr{Net: "memory", Name: "memory"} }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.LocalAddr() }

// pipe is one direction of a connection.
type pipe struct {
	mu             sync.Mutex
	changed        sync.Cond
	data           bytes.Buffer
	capacity       int
	reader, writer pipeEnd
}

// pipeEnd is the state of a pipe's reader or writer.
type pipeEnd struct {
	closed   bool
	deadline time.Time
	timer    *time.Timer
}

func (e *pipeEnd) expired() bool { return !e.deadline.IsZero() && !time.Now().Before(e.deadline) }

func newPipe(capacity int) *pipe {
	p := &pipe{capacity: capacity}
	p.changed.L = &p.mu
	return p
}

// change calls f with the mutex held, and wakes the blocked calls.
func (p *pipe) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	p.changed.Broadcast()
}

func (p *pipe) setDeadline(e *pipeEnd, t time.Time) {
	p.change(func() {
		if e.timer != nil {
			e.timer.Stop()
		}
		e.deadline = t
		if left := time.Until(t); left > 0 {
			e.timer = time.AfterFunc(left, func() { p.change(func() {}) })
		}
	})
}
