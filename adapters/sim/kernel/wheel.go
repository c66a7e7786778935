package kernel

import (
	"math/bits"

	"github.com/tikvx/tikvx/ports"
)

// wheel holds what happens within two milliseconds, by the time at which it happens: each spoke is for 8 µs, and most
// have nothing or one thing. The spokes are lists through one array, in which the place that was freed last is used
// next, so that the few events under way stay in the same few lines of the cache.
type wheel struct {
	// now is the latest instant from which on nothing was missed: what is added lies behind it.
	now ports.Instant
	// entries are numbered from 1; 0 ends a list. free begins the list of those without an event.
	entries []entry
	free    uint32
	// taken has a bit for each spoke that is not empty. spokes begin the lists, each in the order in which it happens.
	taken  [spokes / 64]uint64
	spokes [spokes]uint32
}

type entry struct {
	slot
	next uint32
}

const (
	spokes     = 256
	spokeShift = 13
	// maxWalk is how many entries of a spoke a new one may pass, so that the time for a crowd of events is not quadratic.
	maxWalk = 16
)

func spokeOf(at ports.Instant) uint { return uint(at>>spokeShift) % spokes }

// near reports whether the wheel has a spoke for an instant.
func (w *wheel) near(at ports.Instant) bool {
	return at >= w.now && at>>spokeShift-w.now>>spokeShift < spokes
}

// place returns the link at which an event that is near belongs, behind the others of its instant; nil if the way there
// is too long.
func (w *wheel) place(at ports.Instant) *uint32 {
	link := &w.spokes[spokeOf(at)]
	for range maxWalk {
		if *link == 0 || w.entries[*link-1].at > at {
			return link
		}
		link = &w.entries[*link-1].next
	}
	return nil
}

// grow adds a free entry when there is none.
func (w *wheel) grow() {
	w.entries = append(w.entries, entry{})
	w.free = uint32(len(w.entries))
}

// insert puts an event into a free entry, at its place.
func (w *wheel) insert(link *uint32, at ports.Instant, order uint64, e Event) {
	added, i := &w.entries[w.free-1], spokeOf(at)
	added.at, added.order, added.event = at, order, e
	w.free, added.next, *link = added.next, *link, w.free
	w.taken[i/64] |= 1 << (i % 64)
}

// first returns the first spoke that has an entry, spokes when there is none.
func (w *wheel) first() uint {
	from := spokeOf(w.now)
	// The word with which the search begins comes again at its end, for the spokes before from.
	for i := from; i < from+spokes; i = i&^63 + 64 {
		if ahead := w.taken[i%spokes/64] >> (i % 64); ahead != 0 {
			return (i + uint(bits.TrailingZeros64(ahead))) % spokes
		}
	}
	return spokes
}

// head returns the first entry of a spoke that has one.
func (w *wheel) head(spoke uint) *entry { return &w.entries[w.spokes[spoke]-1] }

// pop removes the first entry, which is the head of a spoke, and lets the wheel begin at its instant.
func (w *wheel) pop(spoke uint, first *entry) Event {
	e := first.event
	if first.next == 0 {
		w.taken[spoke/64] &^= 1 << (spoke % 64)
	}
	w.spokes[spoke], first.next, w.free = first.next, w.free, w.spokes[spoke]
	first.event, w.now = nil, first.at
	return e
}

// turn lets the wheel begin at an instant before which there is nothing on it.
func (w *wheel) turn(at ports.Instant) { w.now = max(w.now, at) }
