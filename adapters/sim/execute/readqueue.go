package execute

import (
	"time"

	"github.com/tikvx/tikvx/adapters/sim/network"
	"github.com/tikvx/tikvx/adapters/sim/store"
	"github.com/tikvx/tikvx/ports"
)

// enqueue returns how long a request waits in the read pool of a store, or the estimate with which it is refused
// (src/read_pool.rs: check_busy_threshold).
func enqueue(s *store.Store, c *network.Call) (wait, refused time.Duration) {
	switch threshold := c.Header.BusyThreshold; {
	case s.ReadQueue == 0 || c.Verb.Proposes() || c.Verb.StoreLevel():
		return 0, 0
	case threshold > 0 && s.ReadQueue > threshold:
		return 0, s.ReadQueue
	}
	return s.ReadQueue, 0
}

// overThreshold is the refusal of a read that would wait for too long.
func overThreshold(estimate time.Duration) ports.RegionFault {
	return ports.RegionFault{Kind: ports.FaultServerIsBusy, Wait: estimate, Text: "estimated wait time exceeds threshold"}
}
