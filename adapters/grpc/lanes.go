package grpc

import (
	"math"
	"sync/atomic"

	"github.com/tikvx/tikvx/ports"
)

// A store has up to Config.Connections connections, its lanes. TiKV serves a connection on one of its gRPC threads, and
// a large message delays everything behind it. A request therefore takes the first lane that is not full, so that the
// later lanes become idle and close when the load falls. If all are full, it takes the one with the least load.
//
// A request never waits for an additional lane to connect, and cannot fail because that lane does not connect. The lane
// is opened in the background, and gets requests once the store has responded to a ping on it. A lane is opened only
// after the store has responded on all earlier ones, so the requests that pile up for a hung store open at most one.
//
// With Config.Spread, requests take the lanes in turn for as long as the first lane is responsive. If the lane whose
// turn it is has not responded or is full, the rules above apply.

const (
	defaultConnections = 4
	// fullLoad is the load at which a lane is full. The load is the size of the calls in flight in KiB: for each call its
	// request and the expected response, but at least minCallLoad.
	fullLoad = 4 << 10
	// fullCalls is the number of small calls that fill a lane. With fewer, the smaller frames of several lanes would cost
	// CPU time at moderate loads. With more, one gRPC thread of a store would limit the client.
	fullCalls   = 256
	minCallLoad = fullLoad / fullCalls
)

// replySizes holds the moving average of the response size for each command type, in KiB. Small responses count as 0,
// so they cause no write to the shared memory.
type replySizes [ports.Verbs]atomic.Int32

// record adds a response to the average. One of two concurrent updates may be lost.
func (r *replySizes) record(verb ports.Verb, bytes int) {
	old := r[verb].Load()
	if size := (3*old + int32(min(bytes, math.MaxInt32)>>10)) / 4; size != old {
		r[verb].Store(size)
	}
}

// lane returns the connection for the next request on a path. It returns nil after Close.
func (n *Network) lane(p path, now ports.Instant) *conn {
	best := n.conn(p)
	if n.spread && best != nil {
		if c := n.laneInTurn(best, now); c != nil {
			return c
		}
	}
	if best == nil || best.load.Load() < fullLoad || !best.responsive() {
		return best // more connections do not help if the store is silent
	}
	for p.lane = 1; p.lane < n.connections; p.lane++ {
		c := n.conn(p)
		if c == nil {
			return nil
		}
		if !c.connect(now) {
			break
		}
		load := c.load.Load()
		if load < fullLoad {
			return c
		}
		if load < best.load.Load() {
			best = c
		}
	}
	return best
}

// laneInTurn returns the additional lane whose turn it is, or nil if it is the first lane's turn, or the additional
// lane takes no request.
func (n *Network) laneInTurn(first *conn, now ports.Instant) *conn {
	p := first.path
	p.lane = int(first.turn.Add(1) % uint32(n.connections))
	if p.lane == 0 || !first.responsive() {
		return nil
	}
	if c := n.conn(p); c != nil && c.connect(now) && c.load.Load() < fullLoad {
		return c
	}
	return nil
}

// responsive reports whether the store has responded on the current link, and has not been silent for long since.
func (c *conn) responsive() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.responsiveLocked()
}

func (c *conn) responsiveLocked() bool {
	return c.link != nil && c.link.responded && c.link.pingedAt == 0
}

// connect reports whether the connection is responsive. If it has no link, connect opens one, unless the
// reconnect backoff forbids that.
func (c *conn) connect(now ports.Instant) bool {
	c.mu.Lock()
	if c.link != nil || c.closed || now < c.retryAt || !c.open(now) {
		defer c.mu.Unlock()
		return c.responsiveLocked()
	}
	c.lastUsed = now
	idleAt := now.Add(c.network.idleTimeout)
	arm := c.setAlarm(idleAt)
	c.mu.Unlock()
	if arm {
		c.network.clock.Arm(idleAt, ports.Tok{}, c)
	}
	return false
}

// onStreamOpened records that the link's stream is open.
func (l *link) onStreamOpened(progress *readProgress) {
	l.conn.mu.Lock()
	defer l.conn.mu.Unlock()
	l.progress = progress
}

// addLoad counts the call in the load of a connection until removeLoad.
func (c *call) addLoad(to *conn) {
	size := int64(len(c.body)>>10) + int64(c.network.replySizes[c.verb].Load())
	c.lane, c.load = to, max(size, minCallLoad)
	to.load.Add(c.load)
}

// removeLoad undoes addLoad. It may be called more than once.
func (c *call) removeLoad() {
	if c.lane != nil {
		c.lane.load.Add(-c.load)
		c.lane = nil
	}
}
