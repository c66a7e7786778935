package lease

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// This file has the decisions of the protocol, as functions without I/O, clocks or state. A nil record means that the
// key does not exist.

const (
	// boundWindow is how far the bound of a fenced commit lies beyond its lowest possible commit timestamp. It is long
	// enough for a one-phase commit to reach its store, and it limits how long Release waits for such a commit.
	boundWindow = time.Second

	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second
)

// later returns the timestamp that is d after ts on PD's clock.
func later(ts ports.Timestamp, d time.Duration) ports.Timestamp {
	return ts + ports.ComposeTimestamp(d.Milliseconds(), 0)
}

// isLive reports whether a record is live at a timestamp.
func isLive(record *Holder, at ports.Timestamp) bool { return record != nil && at <= record.Expires }

// mayAcquire reports whether a transaction may replace the record that it has read at its start timestamp. It may if
// the record is not live, or if the record's token is in unused. unused lists the tokens that earlier attempts of the
// same campaign may have written. No Lease was returned for these tokens, so no transaction relies on them.
func mayAcquire(record *Holder, start ports.Timestamp, unused []ports.Timestamp) bool {
	return !isLive(record, start) || slices.Contains(unused, record.Token)
}

// isFresh reports whether a new lease has more than half of its local lifetime left. elapsed is the duration of the
// acquisition on the monotonic clock. token and commit, its start and commit timestamps, give the duration on PD's
// clock, which may have jumped meanwhile.
func isFresh(ttl, elapsed time.Duration, token, commit ports.Timestamp) bool {
	half := localLifetime(ttl) / 2
	return elapsed < half && commit < later(token, half)
}

// checkRenewal returns an [ErrLost] unless the record has the given token and is live at start, the start timestamp of
// the renewal that has read it.
func checkRenewal(record *Holder, token, start ports.Timestamp) error {
	switch {
	case record == nil:
		return lost("its record was deleted")
	case record.Token != token:
		return lost("it has another holder")
	}
	return checkExpiry(record.Expires, start)
}

// checkExpiry returns an [ErrLost] if a timestamp is past a lease's expiry.
func checkExpiry(expires, at ports.Timestamp) error {
	if at > expires {
		return lost("it has expired")
	}
	return nil
}

// commitBound returns the highest commit timestamp of a fenced transaction that cannot commit below at.
func commitBound(expires, at ports.Timestamp) ports.Timestamp {
	return min(expires, later(at, boundWindow))
}

// localLifetime is how long the holder's context lasts after the start of the last confirmed acquisition or renewal.
// The rest of the TTL is the margin for jumps of PD's clock.
func localLifetime(ttl time.Duration) time.Duration { return ttl / 3 * 2 }

// renewalInterval is the time between the starts of two renewals, unless the first takes longer.
func renewalInterval(ttl time.Duration) time.Duration { return ttl / 6 }

// healthyTime is the time within which a healthy candidate or holder finishes an acquisition or a renewal.
func healthyTime(ttl time.Duration) time.Duration { return ttl / 4 }

// timeoutFor returns the timeout with which a call waits for at least d for any one response. The client repeats a
// request after three quarters of the time that its call has left.
func timeoutFor(d time.Duration) time.Duration { return d / 3 * 4 }

// acquisitionTimeout is the timeout of an attempt to acquire. isFresh would reject a slower attempt.
func acquisitionTimeout(ttl time.Duration) time.Duration { return timeoutFor(healthyTime(ttl)) }

// renewalTimeout returns the timeout of an attempt to renew. failing is the time since the first attempt of this
// renewal began, and last is the duration of the last successful attempt. The first attempt has the time that a healthy
// holder needs. Later ones are short, so that one is sent soon after an outage, unless the holder is known to be slow.
func renewalTimeout(ttl, failing, last time.Duration) time.Duration {
	return timeoutFor(max(healthyTime(ttl)-failing, ttl/16, last+last/4))
}

// mustYield reports whether a candidate lets others go first. A candidate that is too slow to learn that it has written
// the record, or whose locks stay for long, would otherwise block the key for ever.
func mustYield(failedWrites int) bool { return failedWrites >= 2 }

// yieldTime is how long a yielding candidate leaves the key free. A healthy one polls, reads and acquires in that time.
func yieldTime(ttl time.Duration) time.Duration { return maxBackoff + 2*healthyTime(ttl) }

// isRenewal reports whether the record after is a renewal of the record before, which proves that it has a holder.
func isRenewal(before, after *Holder) bool {
	return before != nil && after != nil && before.Token == after.Token && before.Expires < after.Expires
}

// cleanupTimeout is how long a record is deleted in the background: a commit in flight may have to finish first.
func cleanupTimeout(ttl time.Duration) time.Duration { return 2 * timeoutFor(healthyTime(ttl)) }

// releaseTimeout is how long Lead tries to release a lease. A long TTL must not keep a process from exiting.
func releaseTimeout(ttl time.Duration) time.Duration { return min(ttl, defaultTTL) / 3 }

// backoff returns the wait after the given number of failed attempts, which is at least 1.
func backoff(failures int, seed ports.Timestamp) time.Duration {
	return max(minBackoff, jitter(min(minBackoff<<min(failures-1, 6), maxBackoff), seed))
}

// jitter shortens d by up to an eighth. It depends only on a timestamp, so that simulated runs repeat.
func jitter(d time.Duration, seed ports.Timestamp) time.Duration {
	const golden = 0x9E3779B97F4A7C15 // 2⁶⁴ divided by the golden ratio, for multiplicative hashing
	return d - d>>19*time.Duration(uint64(seed)*golden>>48)
}
