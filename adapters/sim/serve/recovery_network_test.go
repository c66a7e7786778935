package serve_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx/internal/dial"
)

// podNetwork connects clients to servers in memory, through names that faults can redirect. As with DNS, a connection
// stays with the server that its name led to when it was dialled.
type podNetwork struct {
	// mu also guards the fields of the pods and of the deployments.
	mu        sync.Mutex
	pods      []*pod
	redirects []*redirect
	// conns lists the connections that their clients have not closed, oldest first.
	conns []*podConn
	dials int
	// rates counts the dials of each name in each period of ten seconds.
	rates map[dialPeriod]int
}

type dialPeriod struct {
	name  string
	start time.Time
}

// pod is the listener of one server.
type pod struct {
	name string
	// outages counts the faults that keep the server down.
	outages  int
	accepted chan net.Conn
	closed   chan struct{}
	close    func()
}

// redirect leads the new connections for a name to another pod, or nowhere if to is nil.
type redirect struct {
	name string
	to   *pod
	// dials is the number of connections that are still to be redirected.
	dials int
	// prepare, if set, is applied to each of them.
	prepare func(*podConn)
	// dropsPackets makes a dial wait until it is cancelled.
	dropsPackets bool
}

func (n *podNetwork) do(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func (n *podNetwork) listen(name string) *pod {
	p := &pod{name: name, accepted: make(chan net.Conn), closed: make(chan struct{})}
	p.close = sync.OnceFunc(func() { close(p.closed) })
	n.do(func() { n.pods = append(n.pods, p) })
	return p
}

func (p *pod) Accept() (net.Conn, error) {
	select {
	case conn := <-p.accepted:
		return conn, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pod) Close() error {
	p.close()
	return nil
}

func (p *pod) Addr() net.Addr { return &net.TCPAddr{} }

// redirect applies r to the name of a pod until end is called.
func (n *podNetwork) redirect(from *pod, r redirect) (end func()) {
	n.do(func() {
		r.name = from.name
		n.redirects = append(n.redirects, &r)
	})
	return func() { n.do(func() { r.dials = 0 }) }
}

// resolve returns the way of the next connection for a name. n.mu must be held.
func (n *podNetwork) resolve(name string) redirect {
	for _, r := range n.redirects {
		if r.name == name && r.dials > 0 {
			r.dials--
			return *r
		}
	}
	for _, p := range n.pods {
		if p.name == name {
			return redirect{to: p}
		}
	}
	return redirect{}
}

func (n *podNetwork) dial(ctx context.Context, name string) (net.Conn, error) {
	dial.Sleep(ctx, time.Millisecond) // a loop of dials must not stop virtual time
	n.mu.Lock()
	n.dials++
	n.rates[dialPeriod{name, time.Now().Truncate(10 * time.Second)}]++
	r := n.resolve(name)
	if r.to == nil || r.to.outages > 0 {
		n.mu.Unlock()
		if r.dropsPackets {
			<-ctx.Done()
		}
		return nil, errors.New("no route to host")
	}
	c := &podConn{in: newPipe(), out: newPipe(), port: n.dials, network: n, name: name, to: r.to}
	n.conns = append(n.conns, c)
	n.mu.Unlock()
	if r.prepare != nil {
		r.prepare(c)
	}
	select {
	case r.to.accepted <- pipeEnd{in: c.out, out: c.in}:
	case <-r.to.closed:
		c.reset()
	}
	return c, nil
}

// connsOf returns the open connections that lead to a pod or were dialled for its name.
func (n *podNetwork) connsOf(p *pod) []*podConn {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(n.conns), func(c *podConn) bool { return c.to != p && c.name != p.name })
}

func (n *podNetwork) resetAll(p *pod) {
	for _, c := range n.connsOf(p) {
		c.reset()
	}
}

// podConn is the client's end of a connection.
type podConn struct {
	pipeEnd
	network *podNetwork
	name    string
	to      *pod
}

func (c *podConn) Close() error {
	n := c.network
	n.do(func() { n.conns = slices.DeleteFunc(n.conns, func(other *podConn) bool { return other == c }) })
	return c.pipeEnd.Close()
}

// reset breaks the connection, and loses the data in transit.
func (c *podConn) reset() {
	c.in.abort()
	c.out.abort()
}

// goAway sends the client the frame with which a server begins to drain a connection. The servers' messages are small,
// so each of their writes ends with a whole frame.
func (c *podConn) goAway() {
	const header, lastStream, noError = "\x00\x00\x08\x07\x00\x00\x00\x00\x00", "\x7f\xff\xff\xff", "\x00\x00\x00\x00"
	_, _ = c.in.write([]byte(header + lastStream + noError))
}

// pipeEnd is one end of a connection. Writes never block, and deadlines have no effect.
type pipeEnd struct {
	in, out *pipe
	port    int
}

func (e pipeEnd) Read(b []byte) (int, error)     { return e.in.read(b) }
func (e pipeEnd) Write(b []byte) (int, error)    { return e.out.write(b) }
func (e pipeEnd) LocalAddr() net.Addr            { return &net.TCPAddr{Port: e.port} }
func (pipeEnd) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (pipeEnd) SetDeadline(time.Time) error      { return nil }
func (pipeEnd) SetReadDeadline(time.Time) error  { return nil }
func (pipeEnd) SetWriteDeadline(time.Time) error { return nil }

// Close leaves the written data in transit, so that a request can arrive after its client has given up.
func (e pipeEnd) Close() error {
	e.in.abort()
	e.out.change(func() { e.out.ended = true })
	return nil
}

// pipe is one direction of a connection.
type pipe struct {
	changed *sync.Cond
	data    bytes.Buffer
	// silences counts the faults that hold back the data and the pipe's end.
	silences       int
	ended, aborted bool
}

func newPipe() *pipe { return &pipe{changed: sync.NewCond(new(sync.Mutex))} }

func (p *pipe) change(f func()) {
	p.changed.L.Lock()
	defer p.changed.L.Unlock()
	f()
	p.changed.Broadcast()
}

func (p *pipe) abort()   { p.change(func() { p.aborted = true }) }
func (p *pipe) silence() { p.change(func() { p.silences++ }) }
func (p *pipe) resume()  { p.change(func() { p.silences-- }) }

func (p *pipe) write(b []byte) (n int, err error) {
	err = io.ErrClosedPipe
	p.change(func() {
		if !p.ended && (!p.aborted || p.silences > 0) {
			n, err = p.data.Write(b)
		}
	})
	return n, err
}

func (p *pipe) read(b []byte) (int, error) {
	p.changed.L.Lock()
	defer p.changed.L.Unlock()
	for !p.aborted && (p.silences > 0 || p.data.Len() == 0 && !p.ended) {
		p.changed.Wait()
	}
	if p.aborted {
		return 0, io.ErrClosedPipe
	}
	return p.data.Read(b)
}
