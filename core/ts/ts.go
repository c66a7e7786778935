// Package ts provides timestamp arithmetic, the lock expiry rule, and two machines that get timestamps from PD: [Fetch]
// gets one timestamp, and [Clock] maintains the low-resolution timestamp shared by all operations.
package ts

import (
	"math"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// maxPhysical is the maximum physical part of a timestamp, in milliseconds.
const maxPhysical = math.MaxUint64 >> ports.LogicalBits

// Expired reports whether a lock's TTL has expired at now. It is the client's only expiry check. The comparison is
// strict, like TiKV's, so client and server agree about a lock in its last millisecond (tikv:
// src/storage/txn/actions/check_txn_status.rs).
func Expired(lockStart ports.Timestamp, ttl uint64, now ports.Timestamp) bool {
	physical := uint64(lockStart.Physical())
	if ttl > maxPhysical-physical {
		return false
	}
	return physical+ttl < uint64(now.Physical())
}

// Until returns the time from now until a lock is [Expired]: 0 if it already is, otherwise at least a millisecond. If
// the TTL extends beyond the highest timestamp, it returns the maximum duration.
func Until(lockStart ports.Timestamp, ttl uint64, now ports.Timestamp) time.Duration {
	if Expired(lockStart, ttl, now) {
		return 0
	}
	physical := uint64(lockStart.Physical())
	if ttl > maxPhysical-physical {
		return math.MaxInt64
	}
	left := physical + ttl - uint64(now.Physical()) + 1
	if left > math.MaxInt64/uint64(time.Millisecond) {
		return math.MaxInt64
	}
	return time.Duration(left) * time.Millisecond
}

// Add returns the timestamp d later, with the same logical part; whole
// milliseconds only. It saturates at the ends of the range.
func Add(t ports.Timestamp, d time.Duration) ports.Timestamp {
	physical := t.Physical() + d.Milliseconds()
	if physical < 0 {
		return 0
	}
	if physical > maxPhysical {
		return ports.MaxTimestamp
	}
	return ports.ComposeTimestamp(physical, t.Logical())
}

// Sub returns the time from u to t in whole milliseconds, saturated.
func Sub(t, u ports.Timestamp) time.Duration {
	const limit = math.MaxInt64 / int64(time.Millisecond)
	ms := t.Physical() - u.Physical()
	return time.Duration(max(-limit, min(limit, ms))) * time.Millisecond
}
