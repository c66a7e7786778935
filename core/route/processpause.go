package route

import (
	"time"

	"github.com/tikvx/tikvx/ports"
)

// maxLateness is how long after the deadline of an attempt a running process has noticed it.
const maxLateness = 100 * time.Millisecond

// processPaused reports whether the client's own process has paused during the attempt in flight: it notices the
// deadline late. The response may wait unread in a socket then, so that its absence is no evidence against the peer.
func (c *Call) processPaused(now ports.Instant) bool {
	return now.Sub(c.sentAt)-c.Allowance(c.sentAt) > maxLateness
}
