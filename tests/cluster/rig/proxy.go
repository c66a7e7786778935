package rig

import (
	"io"
	"net"
	"sync"
)

// Proxy forwards TCP connections to a server. It can silence existing connections like a firewall that has lost their
// state: they stay open, but all data is dropped.
type Proxy struct {
	Address  string
	target   string
	listener net.Listener

	mu     sync.Mutex
	pairs  []*connPair
	closed bool
	done   sync.WaitGroup
}

// connPair is a client's connection to the proxy and the proxy's connection to the server.
type connPair struct {
	client, server net.Conn
	// silent is closed when the proxy starts to drop the pair's data.
	silent chan struct{}
}

func startProxy(target string) (*Proxy, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &Proxy{Address: listener.Addr().String(), target: target, listener: listener}
	p.done.Go(p.accept)
	return p, nil
}

func (p *Proxy) accept() {
	for {
		near, err := p.listener.Accept()
		if err != nil {
			return
		}
		far, err := net.Dial("tcp", p.target)
		if err != nil {
			_ = near.Close() // the client sees a closed connection
			continue
		}
		c := &connPair{client: near, server: far, silent: make(chan struct{})}
		p.mu.Lock()
		if p.closed {
			p.mu.Unlock()
			c.close()
			return
		}
		p.pairs = append(p.pairs, c)
		p.mu.Unlock()
		p.done.Go(func() { c.forward(near, far) })
		p.done.Go(func() { c.forward(far, near) })
	}
}

// Mark returns the number of connections accepted so far, for use with [Proxy.Silence].
func (p *Proxy) Mark() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.pairs)
}

// Silence drops all further data on the connections accepted since mark. It returns the number of connections that it
// newly silenced. Later connections are not affected.
func (p *Proxy) Silence(mark int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	count := 0
	for _, c := range p.pairs[mark:] {
		select {
		case <-c.silent:
		default:
			close(c.silent)
			count++
		}
	}
	return count
}

// Close closes the listener and all connections.
func (p *Proxy) Close() {
	p.mu.Lock()
	p.closed = true
	pairs := p.pairs
	p.mu.Unlock()
	_ = p.listener.Close() // no data can be lost
	for _, c := range pairs {
		c.close()
	}
	p.done.Wait()
}

func (c *connPair) close() {
	_ = c.client.Close() // the proxy owns both connections
	_ = c.server.Close()
}

// forward copies data in one direction. A silenced pair keeps reading and discards the data, so that senders do not
// block. Its connections stay open until the proxy is closed.
func (c *connPair) forward(from, to net.Conn) {
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		select {
		case <-c.silent:
			if err != nil {
				return
			}
			continue
		default:
		}
		if n > 0 {
			if _, err := to.Write(buffer[:n]); err != nil {
				c.close()
				return
			}
		}
		if err != nil {
			if err == io.EOF {
				c.close()
			}
			return
		}
	}
}
