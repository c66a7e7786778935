// Package ports defines the basic types of tikvx and the interfaces through which the client reaches the cluster.
//
// The types are small values named after TiKV's concepts: regions, stores, locks, timestamps, a request and a reply
// struct for each command, region errors and key errors, and the events that drive the state machines in core. The
// interfaces to the cluster and the clock ([Network], [Oracle], [Placement], [Admin], [Timers]) are asynchronous. A
// call takes a token and a [Sink] and returns at once. The implementation then posts exactly one [Event] with that
// token. An [Observer] receives telemetry. The real transports and the deterministic simulator implement the same
// interfaces, and must pass the contract suite in ports/porttest.
//
// Package ports imports only the standard library.
package ports

import (
	"bytes"
	"math"
	"time"
)

// Instant is a point on a host's monotonic clock, in nanoseconds since an origin
// that the host chooses. Instants of different hosts cannot be compared, and an
// Instant has no relation to TiKV's timestamps. The zero Instant means "not set".
type Instant int64

// Never is later than every instant that a clock returns.
const Never Instant = math.MaxInt64

// Add returns t+d, or Never if the sum overflows.
func (t Instant) Add(d time.Duration) Instant {
	if d > 0 && t > Never-Instant(d) {
		return Never
	}
	return t + Instant(d)
}

// Sub returns the time from u to t.
func (t Instant) Sub(u Instant) time.Duration { return time.Duration(t - u) }

// StoreID identifies a TiKV store; PD allocates it.
type StoreID uint64

// RegionID identifies a region; PD allocates it.
type RegionID uint64

// PeerID identifies one replica of one region; PD allocates it.
type PeerID uint64

// KeyRange is the half-open range [Start, End). An empty Start means the first
// key, an empty End means no upper bound.
type KeyRange struct {
	Start, End []byte
}

// Contains reports whether key lies in the range.
func (r KeyRange) Contains(key []byte) bool {
	return bytes.Compare(r.Start, key) <= 0 && (len(r.End) == 0 || bytes.Compare(key, r.End) < 0)
}

// Overlaps reports whether some key can be in both ranges.
func (r KeyRange) Overlaps(o KeyRange) bool {
	return (len(r.End) == 0 || bytes.Compare(o.Start, r.End) < 0) && (len(o.End) == 0 || bytes.Compare(r.Start, o.End) < 0)
}

// Empty reports whether no key can lie in the range.
func (r KeyRange) Empty() bool {
	return len(r.End) > 0 && bytes.Compare(r.Start, r.End) >= 0
}

// KV is a key with its value. TTL is used only by raw writes. It is in seconds, and 0 means that the key never expires.
type KV struct {
	Key, Value []byte
	TTL        uint64
}
