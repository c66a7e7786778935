package lock

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// clockStall measures for how long the physical part of PD's timestamps has not advanced. After PD's clock has stepped
// back, that part stands still until the clock has caught up, and so does the remaining TTL of each lock. A caller that
// always waited only for a TTL's last millisecond would poll PD and the store at that rate.
type clockStall struct {
	// physical is the physical part of the newest timestamp. It was first seen at since, and last seen duration later.
	physical int64
	since    ports.Instant
	duration time.Duration
}

// observe records a timestamp that has just arrived from PD.
func (s *clockStall) observe(now ports.Instant, current ports.Timestamp) {
	if current.Physical() != s.physical {
		s.physical = current.Physical()
		s.since = now
	}
	s.duration = now.Sub(s.since)
}

// extend returns the maximum wait for a live lock: its remaining TTL, but at least a quarter of the stall.
func (s *clockStall) extend(remainingTTL time.Duration) time.Duration {
	return max(remainingTTL, s.duration/4)
}

func (s *clockStall) fingerprint(h *sm.Hash) {
	h.Uint(uint64(s.physical))
	h.Instant(s.since)
	h.Uint(uint64(s.duration))
}
