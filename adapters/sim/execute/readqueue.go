package execute

import (
	"time"

	"github.com/tikvx/tikvx/adapters/sim/network"
	"github.com/tikvx/tikvx/adapters/sim/store"
	"github.com/tikvx/tikvx/ports"
)

// readPoolWait returns how long a request waits in a store's read pool. If the wait exceeds the request's busy
// threshold, the wait is returned as rejectedWait instead (src/read_pool.rs: check_busy_threshold).
func readPoolWait(s *store.Store, c *network.Call) (wait, rejectedWait time.Duration) {
	switch threshold := c.Header.BusyThreshold; {
	case s.ReadQueue == 0 || c.Verb.Proposes() || c.Verb.StoreLevel():
		return 0, 0
	case threshold > 0 && s.ReadQueue > threshold:
		return 0, s.ReadQueue
	}
	return s.ReadQueue, 0
}

// busyThresholdError returns the region error for a read whose estimated wait exceeds its busy threshold.
func busyThresholdError(estimate time.Duration) ports.RegionFault {
	return ports.RegionFault{Kind: ports.FaultServerIsBusy, Wait: estimate, Text: "estimated wait time exceeds threshold"}
}
