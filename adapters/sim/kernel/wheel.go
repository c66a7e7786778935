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
	at    ports.Instant
	event Event
	next  uint32
}

const (
	spokes     = 256
	spokeShift = 13
)

func spokeOf(at ports.Instant) uint { return uint(at>>spokeShift) % spokes }

// near reports whether the wheel has a spoke for an instant.
func (w *wheel) near(at ports.Instant) bool {
	return at >= w.now && at>>spokeShift-w.now>>spokeShift < spokes
}

// add plans an event that is near, behind the others of its instant.
func (w *wheel) add(at ports.Instant, e Event) {
	if w.free == 0 {
		w.entries = append(w.entries, entry{})
		w.free = uint32(len(w.entries))
	}
	number, i := w.free, spokeOf(at)
	link := &w.spokes[i]
	for *link != 0 && w.entries[*link-1].at <= at {
		link = &w.entries[*link-1].next
	}
	added := &w.entries[number-1]
	w.free = added.next
	added.at, added.event, added.next = at, e, *link
	*link = number
	w.taken[i/64] |= 1 << (i % 64)
}

// first returns the first entry, nil when there is none.
func (w *wheel) first() *entry {
	from := spokeOf(w.now)
	word := from / 64
	ahead := w.taken[word] >> (from % 64) << (from % 64)
	// The word with which the search begins comes again at its end, for the spokes before from.
	for left := len(w.taken); ahead == 0; left-- {
		if left == 0 {
			return nil
		}
		word = (word + 1) % uint(len(w.taken))
		ahead = w.taken[word]
	}
	return &w.entries[w.spokes[(word*64+uint(bits.TrailingZeros64(ahead)))%spokes]-1]
}

// pop removes the first entry, and lets the wheel begin at its instant.
func (w *wheel) pop(first *entry) Event {
	i, e := spokeOf(first.at), first.event
	if first.next == 0 {
		w.taken[i/64] &^= 1 << (i % 64)
	}
	w.spokes[i], first.next, w.free = first.next, w.free, w.spokes[i]
	first.event, w.now = nil, first.at
	return e
}

// turn lets the wheel begin at an instant before which there is nothing on it.
func (w *wheel) turn(at ports.Instant) { w.now = max(w.now, at) }
