package run

import (
	"time"

	"github.com/tikvx/tikvx/app"
)

// epoch is the physical part of the TSO's timestamps at the start of a run.
const epoch = 1767225600000

// Limits on the error of a client's estimate of the current timestamp. After a PD leader change, timestamps run up to 3
// s ahead of the clock, and they can also be delayed by up to 3 s. In a healthy cluster the only error is network
// latency.
const (
	drift        = 4 * time.Second
	healthyDrift = 100 * time.Millisecond
)

// checkClockEstimate compares a client's estimate of the current timestamp with the TSO's clock. Clients compute the
// age of transactions from that estimate.
func (r *simulation) checkClockEstimate(db *app.Client, limit time.Duration) {
	h := db.Health()
	if h.Timestamp == 0 {
		return
	}
	if last := r.world.Allocated(); h.Timestamp > last {
		r.failf("a client has the timestamp %d, and PD has given %d", h.Timestamp, last)
	}
	truth := time.UnixMilli(epoch).Add(time.Duration(r.world.Now()))
	if off := h.Timestamp.Time().Add(h.Age).Sub(truth); off.Abs() > limit {
		r.failf("a client's estimate of the current time is off by %v", off)
	}
}

// timestampLead returns how far PD's timestamps are ahead of its clock. They stand still for that long, and no lock
// expires meanwhile.
func (r *simulation) timestampLead() time.Duration {
	return max(0, r.world.Allocated().Time().Sub(time.UnixMilli(epoch))-time.Duration(r.world.Now()))
}
