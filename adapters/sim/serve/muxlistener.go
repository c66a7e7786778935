package serve

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"
)

// greetingTimeout limits the time that a client takes for the TLS handshake and its first bytes, and for the header of
// an HTTP request. gRPC's servers have the same limit.
const greetingTimeout = 2 * time.Minute

// acceptBackoff is the wait after a failed Accept, for example when the process has no file descriptor left.
const acceptBackoff = 50 * time.Millisecond

// muxListener serves gRPC and HTTP/1 on one port, as PD does. Accept returns the gRPC connections, and the others go to
// an HTTP server. The listener terminates TLS for both.
type muxListener struct {
	net.Listener
	// tls is nil for plain text.
	tls         *tls.Config
	web         http.Server
	grpc, http1 chan net.Conn
	// ctx is canceled by Close. The contexts of HTTP requests derive from it.
	ctx    context.Context
	cancel context.CancelFunc
	// running counts the listener's goroutines, including those of HTTP connections.
	running sync.WaitGroup
}

func newMuxListener(l net.Listener, security *tls.Config, web http.Handler) *muxListener {
	t := &muxListener{Listener: l, tls: withALPN(security), grpc: make(chan net.Conn), http1: make(chan net.Conn)}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.web.Handler, t.web.ReadHeaderTimeout = web, greetingTimeout
	t.web.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	t.web.BaseContext = func(net.Listener) context.Context { return t.ctx }
	t.web.ConnState = func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			t.running.Add(1)
		case http.StateClosed, http.StateHijacked:
			t.running.Done()
		default:
		}
	}
	t.running.Go(func() { _ = t.web.Serve(&webListener{t}) }) // until Close
	t.running.Go(t.accept)
	return t
}

// withALPN returns a copy of a configuration that offers both protocols. It prefers HTTP/1.1, so that only gRPC
// clients, which offer nothing else, use HTTP/2.
func withALPN(cfg *tls.Config) *tls.Config {
	if cfg == nil {
		return nil
	}
	cfg = cfg.Clone()
	cfg.NextProtos = []string{"http/1.1", "h2"}
	if forClient := cfg.GetConfigForClient; forClient != nil {
		cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			chosen, err := forClient(hello)
			return withALPN(chosen), err
		}
	}
	return cfg
}

func (t *muxListener) accept() {
	for t.ctx.Err() == nil {
		conn, err := t.Listener.Accept()
		if err == nil {
			t.running.Go(func() { t.dispatch(conn) })
			continue
		}
		select {
		case <-t.ctx.Done():
		case <-time.After(acceptBackoff):
		}
	}
}

// dispatch routes a connection by its first bytes. A gRPC server cannot do this, because such a server writes before it
// reads.
func (t *muxListener) dispatch(raw net.Conn) {
	conn := &peekedConn{Conn: raw, start: make([]byte, len(http2Start))}
	if t.tls != nil {
		conn.Conn = tls.Server(raw, t.tls) // the first Read does the handshake
	}
	// A failure to set a deadline means that the connection is closed, which Read reports.
	_ = raw.SetDeadline(time.Now().Add(greetingTimeout))
	keep := context.AfterFunc(t.ctx, func() { _ = raw.Close() })
	_, err := io.ReadFull(conn.Conn, conn.start)
	if !keep() || err != nil {
		_ = raw.Close()
		return
	}
	_ = raw.SetDeadline(time.Time{})
	to := t.grpc
	if isHTTP1(conn.start) {
		to = t.http1
	}
	select {
	case to <- conn:
	case <-t.ctx.Done():
		_ = raw.Close()
	}
}

// http2Start is the start of HTTP/2's connection preface. No HTTP/1 method begins with it.
const http2Start = "PRI"

// isHTTP1 reports whether the first bytes of a connection begin an HTTP/1 method.
func isHTTP1(start []byte) bool {
	return 'A' <= start[0] && start[0] <= 'Z' && string(start) != http2Start
}

func (t *muxListener) next(from chan net.Conn) (net.Conn, error) {
	select {
	case conn := <-from:
		return conn, nil
	case <-t.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Accept implements [net.Listener] for gRPC.
func (t *muxListener) Accept() (net.Conn, error) { return t.next(t.grpc) }

// Close implements [net.Listener]. It closes all connections that Accept has not returned, and waits for their
// goroutines.
func (t *muxListener) Close() error {
	t.cancel()
	err := t.Listener.Close()
	_ = t.web.Close() // it returns the error of webListener.Close, which is nil
	t.running.Wait()
	return err
}

// webListener is the listener for the HTTP/1 connections.
type webListener struct{ *muxListener }

// Accept implements [net.Listener].
func (l *webListener) Accept() (net.Conn, error) { return l.next(l.http1) }

// Close implements [net.Listener]. It does nothing, because closing the muxListener closes both listeners.
func (*webListener) Close() error { return nil }

// peekedConn is a connection whose first bytes have been read into start.
type peekedConn struct {
	net.Conn
	start []byte
}

// Read implements [net.Conn].
func (p *peekedConn) Read(b []byte) (int, error) {
	if len(p.start) == 0 {
		return p.Conn.Read(b)
	}
	n := copy(b, p.start)
	p.start = p.start[n:]
	return n, nil
}
