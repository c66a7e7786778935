package grpc

import (
	"context"
	"slices"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/ports"
)

// A server or proxy sends a GOAWAY some time before it closes a socket (RFC 9113, section 6.8). The batch stream
// keeps working until then, but the requests in flight at the end would be Lost. So another connection takes over:
//
//	serving ──GOAWAY──▶ serving, while a successor connects ──successor responds──▶ replaced ──no calls──▶ closed
//
// The successor gets requests only after the store has responded to a ping on it, because a proxy may accept a
// connection that it cannot serve. Failed attempts are repeated with a backoff, and fail no request. The replaced
// connection keeps its timer, so deadlines and liveness checks still apply to its calls.

const (
	// minLinkAge is the age before which a link is not replaced. It spaces the dials if every new link gets a GOAWAY.
	minLinkAge = 2 * minBackoff
	// successorTimeout is how long a successor may take to connect and respond.
	successorTimeout = dialTimeout + ports.SilenceLimit
)

// onGoAway starts to drain the link, unless it is draining already.
func (l *link) onGoAway() {
	if l.draining.CompareAndSwap(false, true) {
		l.conn.network.start(l.drain) // fails only after Close, which ends the link
	}
}

// drain replaces the link's connection, and closes it after its last call. It gives up if the link ends first.
func (l *link) drain() {
	if l.confirmed != nil {
		select { // a successor that has not responded needs no successor of its own
		case <-l.confirmed:
		case <-l.ctx.Done():
		}
	}
	delay := l.createdAt.Add(minLinkAge).Sub(l.conn.network.clock.Now())
	for failures := 1; dial.Sleep(l.ctx, delay); failures++ {
		next := l.conn.network.newConn(l.conn.path)
		if next.confirm(l.ctx) && l.handOver(next) {
			l.closeAfterLastCall()
			return
		}
		next.close(ports.Cause{})
		delay = reconnectDelay(failures)
	}
}

// confirm opens the link of a successor, and reports whether the store responds to a ping on it.
func (c *conn) confirm(ctx context.Context) bool {
	l := newLink(c, c.network.clock.Now())
	l.pingDue, l.confirmed = true, make(chan struct{})
	c.link = l
	if !c.network.start(l.run) {
		return false
	}
	err := c.network.call(ctx, successorTimeout, func(ctx context.Context) error {
		select {
		case <-l.confirmed:
			return nil
		case <-l.ctx.Done():
			return l.ctx.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return err == nil
}

// handOver makes next the connection of the link's path, and moves the unsent calls there. It returns false if the link
// has ended, or its connection is not the path's.
func (l *link) handOver(next *conn) bool {
	c, n := l.conn, l.conn.network
	c.mu.Lock()
	lastUsed := c.lastUsed
	c.mu.Unlock()
	next.mu.Lock()
	next.lastUsed = lastUsed // a GOAWAY does not restart the idle timeout
	next.mu.Unlock()

	c.mu.Lock()
	if l.ended || !n.replaceConn(c, next) {
		c.mu.Unlock()
		return false
	}
	c.replaced = true
	unsent := slices.Concat(c.urgent, c.queue)
	c.urgent, c.queue = nil, nil
	c.mu.Unlock()

	now := n.clock.Now()
	for _, cl := range unsent {
		cl.removeLoad()
		n.enqueue(cl, path{to: c.to, via: c.via}, now)
	}
	next.Post(ports.Event{Now: now}) // starts the timer
	return true
}

// replaceConn makes next the connection of old's path, and reports whether old was that connection.
func (n *Network) replaceConn(old, next *conn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.conns[old.path] != old {
		return false
	}
	n.conns[old.path] = next
	n.replacedConns = append(n.replacedConns, old)
	return true
}

// closeAfterLastCall closes a replaced connection once its calls have finished or the link has ended.
func (l *link) closeAfterLastCall() {
	c, n := l.conn, l.conn.network
	for busy := true; busy; {
		c.mu.Lock()
		busy = c.inFlight() > 0
		c.mu.Unlock()
		busy = busy && dial.Sleep(l.ctx, dial.ListenInterval)
	}
	c.close(ports.Cause{})
	n.mu.Lock()
	defer n.mu.Unlock()
	n.replacedConns = slices.DeleteFunc(n.replacedConns, func(other *conn) bool { return other == c })
}
