package serve

import (
	"bufio"
	"net"
	"net/http"
	"sync"
	"time"
)

// muxListener serves gRPC and HTTP/1 on one port, as PD does. Accept returns the gRPC connections, and the others go to
// an HTTP server. With TLS, the port serves only gRPC.
type muxListener struct {
	net.Listener
	web         http.Server
	grpc, http1 chan net.Conn
	closed      chan struct{}
	closeOnce   sync.Once
	running     sync.WaitGroup
}

func newMuxListener(l net.Listener, web http.Handler) *muxListener {
	t := &muxListener{Listener: l, grpc: make(chan net.Conn), http1: make(chan net.Conn), closed: make(chan struct{})}
	t.web.Handler, t.web.ReadHeaderTimeout = web, time.Second
	t.running.Go(func() { _ = t.web.Serve(&webListener{t}) }) // until Close
	t.running.Go(t.accept)
	return t
}

func (t *muxListener) accept() {
	for {
		conn, err := t.Listener.Accept()
		if err != nil {
			return // the listener was closed
		}
		t.running.Go(func() { t.dispatch(conn) })
	}
}

// dispatch routes a connection by its first bytes. A gRPC server cannot do this, because such a server writes before it
// reads.
func (t *muxListener) dispatch(conn net.Conn) {
	buffered := &peekedConn{Conn: conn, reader: bufio.NewReader(conn)}
	_ = conn.SetReadDeadline(time.Now().Add(time.Second)) // a connection that sends nothing goes to gRPC
	start, _ := buffered.reader.Peek(1)
	_ = conn.SetReadDeadline(time.Time{})
	to := t.grpc
	if len(start) == 1 && start[0] == 'P' {
		if start, _ = buffered.reader.Peek(3); string(start) != "PRI" {
			to = t.http1
		}
	}
	select {
	case to <- buffered:
	case <-t.closed:
		_ = conn.Close()
	}
}

func (t *muxListener) next(from chan net.Conn) (net.Conn, error) {
	select {
	case conn := <-from:
		return conn, nil
	case <-t.closed:
		return nil, net.ErrClosed
	}
}

// Accept implements [net.Listener] for gRPC.
func (t *muxListener) Accept() (net.Conn, error) { return t.next(t.grpc) }

// Close implements [net.Listener].
func (t *muxListener) Close() error {
	err := t.Listener.Close()
	t.closeOnce.Do(func() {
		close(t.closed)
		_ = t.web.Close()
	})
	return err
}

// webListener is the listener for the HTTP/1 connections.
type webListener struct{ *muxListener }

// Accept implements [net.Listener].
func (l *webListener) Accept() (net.Conn, error) { return l.next(l.http1) }

// Close implements [net.Listener]. It does nothing, because closing the muxListener closes both listeners.
func (*webListener) Close() error { return nil }

// peekedConn is a connection whose first bytes have been buffered.
type peekedConn struct {
	net.Conn
	reader *bufio.Reader
}

// Read implements [net.Conn].
func (p *peekedConn) Read(b []byte) (int, error) { return p.reader.Read(b) }
