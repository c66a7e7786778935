package kernel

import (
	"math/bits"

	"github.com/tikvx/tikvx/ports"
)

// wheel is a timing wheel for events that are due within two milliseconds. Each bucket covers 8 µs and usually holds at
// most one event. The buckets are linked lists in one array. The most recently freed entry is reused first, so the few
// pending events stay in the same cache lines.
type wheel struct {
	// now is the start of the wheel's time window. No event in the wheel is earlier.
	now ports.Instant
	// entries are numbered from 1, and 0 ends a list. free is the head of the list of unused entries.
	entries []wheelEntry
	free    uint32
	// occupied has one bit per nonempty bucket. heads holds the first entry of each bucket's list, which is sorted by
	// time.
	occupied [numBuckets / 64]uint64
	heads    [numBuckets]uint32
}

type wheelEntry struct {
	queuedEvent
	next uint32
}

const (
	numBuckets  = 256
	bucketShift = 13
	// maxWalk limits the entries that an insertion scans, so that inserting many events into one bucket is not quadratic.
	maxWalk = 16
)

func bucketOf(at ports.Instant) uint { return uint(at>>bucketShift) % numBuckets }

// covers reports whether a time is within the wheel's window.
func (w *wheel) covers(at ports.Instant) bool {
	return at >= w.now && at>>bucketShift-w.now>>bucketShift < numBuckets
}

// findLink returns the link at which to insert an event, after other events with the same time. The time must be within
// the window. It returns nil after scanning maxWalk entries.
func (w *wheel) findLink(at ports.Instant) *uint32 {
	link := &w.heads[bucketOf(at)]
	for range maxWalk {
		if *link == 0 || w.entries[*link-1].at > at {
			return link
		}
		link = &w.entries[*link-1].next
	}
	return nil
}

// grow adds one free entry. The free list must be empty.
func (w *wheel) grow() {
	w.entries = append(w.entries, wheelEntry{})
	w.free = uint32(len(w.entries))
}

// insert stores an event in a free entry and inserts the entry at link.
func (w *wheel) insert(link *uint32, at ports.Instant, order uint64, e Event) {
	added, i := &w.entries[w.free-1], bucketOf(at)
	added.at, added.order, added.event = at, order, e
	w.free, added.next, *link = added.next, *link, w.free
	w.occupied[i/64] |= 1 << (i % 64)
}

// first returns the earliest nonempty bucket, or numBuckets if the wheel is empty.
func (w *wheel) first() uint {
	from := bucketOf(w.now)
	// The search wraps around and visits its first bitmap word again, to cover the buckets before from.
	for i := from; i < from+numBuckets; i = i&^63 + 64 {
		if ahead := w.occupied[i%numBuckets/64] >> (i % 64); ahead != 0 {
			return (i + uint(bits.TrailingZeros64(ahead))) % numBuckets
		}
	}
	return numBuckets
}

// head returns the first entry of a nonempty bucket.
func (w *wheel) head(bucket uint) *wheelEntry { return &w.entries[w.heads[bucket]-1] }

// pop removes first, which must be the head of the bucket, and advances the window to its time.
func (w *wheel) pop(bucket uint, first *wheelEntry) Event {
	e := first.event
	if first.next == 0 {
		w.occupied[bucket/64] &^= 1 << (bucket % 64)
	}
	w.heads[bucket], first.next, w.free = first.next, w.free, w.heads[bucket]
	first.event, w.now = nil, first.at
	return e
}

// advance moves the start of the window forward to at. The wheel must hold no earlier event.
func (w *wheel) advance(at ports.Instant) { w.now = max(w.now, at) }
