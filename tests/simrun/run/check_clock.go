package run

import (
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// Limits on the error of a client's estimate of the current timestamp. After a PD leader change, timestamps run up to 3
// s ahead of the clock, and they can also be delayed by up to 3 s. In a healthy cluster the only error is network
// latency.
const (
	drift        = 4 * time.Second
	healthyDrift = 100 * time.Millisecond
)

// checkClockEstimate compares a client's estimate of the current timestamp with the TSO's clock. Clients compute the
// age of transactions from that estimate.
func (r *workloadScenario) checkClockEstimate(db *app.Client, limit time.Duration) {
	h := db.Health()
	if h.Timestamp == 0 {
		return
	}
	if last := r.world.Allocated(); h.Timestamp > last {
		r.failf(verdict.AllocatedTimestamps, "a client has the timestamp %d, and PD has given %d", h.Timestamp, last)
	}
	truth := time.UnixMilli(epoch).Add(time.Duration(r.world.Now()))
	if off := h.Timestamp.Time().Add(h.Age).Sub(truth); off.Abs() > limit {
		r.lapsef(verdict.ClockError, "a client's estimate of the current time is off by %v", off)
	}
}
