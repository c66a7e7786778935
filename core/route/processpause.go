package route

import (
	"time"

	"github.com/tikvx/tikvx/ports"
)

// maxLateness is the longest delay with which a running process notices an attempt's deadline.
const maxLateness = 100 * time.Millisecond

// processPaused reports whether the client process was suspended during the attempt in flight, which shows as a
// deadline noticed late. The response may then be unread in a socket, so its absence is no evidence against the peer.
func (c *Call) processPaused(now ports.Instant) bool {
	return now.Sub(c.sentAt)-c.Allowance(c.sentAt) > maxLateness
}
