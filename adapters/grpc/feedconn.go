package grpc

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/ports"
)

// feedConn is a connection that carries only change feeds, so that their backlogs delay no request.
//
// The network does not end a silent feed. Instead, the receiver of a silent feed probes the store, cancels the feed
// and opens another. If a feed ends after a receive has waited for feedSilence without a message on the connection, the
// connection is retired, so that the next feed dials again.
type feedConn struct {
	network *Network
	to      ports.Endpoint
	client  *channel
	// ctx is the parent of the contexts of the connection's feeds. It ends with the connection.
	ctx    context.Context
	cancel context.CancelCauseFunc
	// awaitedSince is when the first receive began after the last message on any of the feeds, or 0 if none has begun.
	awaitedSince atomic.Int64
	// received counts the bytes of the feeds' messages.
	received atomic.Int64
	// registrations counts the registrations that were sent, without pings.
	registrations atomic.Int64
	// retired means that the connection takes no new feeds, and ends with its last one.
	retired atomic.Bool
	denials denials
	// doublings is how often feedMessageLimit is doubled for the next feed.
	doublings atomic.Int32

	// feeds counts the feeds that have not ended. Network.mu guards it and lastUsed.
	feeds    int
	lastUsed ports.Instant
}

// feedSilence is the time without a message after which a connection counts as silent. By default a store sends
// resolved timestamps every second.
const feedSilence = 2 * ports.SilenceLimit

var errStoreMoved = errors.New(storeMoved.Text)

// useFeedConn returns a connection to a store for a new feed, and counts the feed. The caller must call
// [feedConn.release] when the feed ends. If no connection can be made, useFeedConn returns nil and the reason.
func (n *Network) useFeedConn(to ports.Endpoint) (*feedConn, ports.Cause) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil, networkClosed
	}
	for _, c := range n.feedConns {
		if c.to == to && c.feeds < maxStreams && !c.retired.Load() && c.ctx.Err() == nil && c.client.checkSocket() {
			c.feeds++
			return c, ports.Cause{}
		}
	}
	client, err := n.acquire(path{to: to}, forFeeds)
	if err != nil {
		return nil, malformedAddress
	}
	c := &feedConn{network: n, to: to, client: client, feeds: 1}
	c.ctx, c.cancel = context.WithCancelCause(n.ctx)
	n.feedConns = append(n.feedConns, c)
	n.goroutines.Go(c.run)
	n.goroutines.Go(c.keepVerifying)
	return c, ports.Cause{}
}

// forgetFeedConns ends the feeds from an endpoint.
func (n *Network) forgetFeedConns(to ports.Endpoint) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	for _, c := range n.feedConns {
		if c.to == to {
			c.cancel(errStoreMoved)
		}
	}
}

// release records that one of the connection's feeds has ended.
func (c *feedConn) release() {
	now := c.network.clock.Now()
	if c.isSilent(now) {
		c.retired.Store(true)
	}
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.lastUsed = now
	c.feeds--
	if c.feeds == 0 && c.retired.Load() {
		c.cancel(nil)
	}
}

// keepVerifying sends health checks over the connection itself, and retires it if one gets no response. If small
// messages keep arriving meanwhile, no backlog has delayed the response, so the store does not get what the client
// sends. The feeds then end, because their receivers would take a lost registration for a long scan.
//
// After a GOAWAY no health check can use the feeds' socket. The feeds then end once a registration has been sent that
// no successful check has followed.
func (c *feedConn) keepVerifying() {
	n := c.network
	var verified int64
	for dial.Sleep(c.ctx, verifyInterval) {
		sent := c.registrations.Load()
		if !c.client.checkSocket() {
			if sent > verified {
				c.cancel(nil)
			}
			continue
		}
		before := c.received.Load()
		if n.verify(c.client) {
			verified = sent
			continue
		}
		c.retired.Store(true)
		received := c.received.Load() - before
		if received > 0 && received < streamWindow/4 && !c.isSilent(n.clock.Now()) {
			c.cancel(nil)
		}
	}
}

// isSilent reports whether a receive has waited for feedSilence without a message on the connection.
func (c *feedConn) isSilent(now ports.Instant) bool {
	since := ports.Instant(c.awaitedSince.Load())
	return since != 0 && now.Sub(since) >= feedSilence
}

// run closes the connection when it has ended or is idle.
func (c *feedConn) run() {
	n := c.network
	ticker := time.NewTicker(max(n.unverifiedTimeout()/4, ports.SilenceLimit/4))
	defer ticker.Stop()
	for c.ctx.Err() == nil {
		select {
		case <-c.ctx.Done():
		case <-ticker.C:
			now := n.clock.Now()
			n.mu.RLock()
			if c.feeds == 0 && now.Sub(c.lastUsed) >= n.unverifiedTimeout() {
				c.cancel(nil)
			}
			n.mu.RUnlock()
		}
	}
	n.mu.Lock()
	n.feedConns = slices.DeleteFunc(n.feedConns, func(other *feedConn) bool { return other == c })
	n.mu.Unlock()
	n.release(c.client, false)
}
