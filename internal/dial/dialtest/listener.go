package dialtest

import (
	"context"
	"net"
	"sync"
)

// Listener accepts in-memory connections. Safe for concurrent use.
//
// gRPC's bufconn cannot replace it. Each of its dials starts timers that are due at once, and two such timers in a
// synctest bubble can crash the race detector (go.dev/issue/78156).
type Listener struct {
	address net.Addr
	buffer  int
	dialled chan net.Conn
	closed  chan struct{}
	closing sync.Once
}

// NewListener returns a listener whose connections hold buffer bytes in each direction.
func NewListener(address net.Addr, buffer int) *Listener {
	return &Listener{address: address, buffer: buffer, dialled: make(chan net.Conn), closed: make(chan struct{})}
}

// DialContext returns a connection once the listener has accepted it.
func (l *Listener) DialContext(ctx context.Context) (net.Conn, error) {
	requests, responses := newPipe(l.buffer), newPipe(l.buffer)
	select {
	case l.dialled <- &conn{in: requests, out: responses}:
		return &conn{in: responses, out: requests}, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.dialled:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *Listener) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *Listener) Addr() net.Addr { return l.address }
