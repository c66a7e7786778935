package limit

import (
	"cmp"
	"math/bits"
	"time"

	"github.com/tikvx/tikvx/ports"
)

const (
	// shrinkTo is the share of the load that just fits to which a window shrinks. Clients that all adapt therefore see the
	// signal end.
	shrinkTo = 0.8
	// floorShare is the share of its load below which a window does not shrink until the latency has reacted. The floor
	// is set anew after floorTime if it has outgrown the store's queue.
	floorShare, floorTime = 0.6, 5 * time.Second
	// minExperiment is the load from which a single sample shows whether shrinking has helped.
	minExperiment = 10
	// keptShare is the share of its places in a short, full queue that a client keeps, whatever the others do.
	keptShare = 0.35
	// sharedAfter is the number of signals at the floor after which the queue counts as that of other clients.
	sharedAfter = 3
)

// floor is the minimum size of a window while the latency stays about the same.
type floor struct {
	size float64
	// load and latency are those from which the window has shrunk.
	load    float64
	latency time.Duration
	setAt   ports.Instant
	// hits counts the recent samples that would have made the window smaller.
	hits int
}

func (w *window) resize(now ports.Instant) {
	s := &w.sample
	target := max(s.mean(s.target), w.base*3/2)
	late := s.slow*2 > s.timed && s.concernsStore() && s.mean(s.latency) > target
	if !late && !s.overflowed() {
		w.grow(now, target)
		return
	}
	load, fits := w.size, w.size
	if late {
		load, fits = s.sizeFor(s.mean(s.latency)), s.sizeFor(target)
	}
	if s.overflowed() {
		full := float64(s.fullAt) / float64(s.rejected)
		w.neededAt, load, fits = now, min(load, full), min(fits, full)
		w.fullLoad = cmp.Or(w.fullLoad, full)
	}
	w.shrink(now, load, min(fits*shrinkTo, w.size))
}

// shrink sets the size, but not below the floor. load is the number of requests that caused the signal.
func (w *window) shrink(now ports.Instant, load, size float64) {
	f, settled := &w.floor, w.settled()
	switch {
	case w.sample.collapsed():
		*f = floor{}
	case settled && f.load >= minExperiment && load < f.load*3/4 && w.latency > f.latency*15/16 && !w.sample.overflowed():
		// Far fewer requests took no less time. Return to the earlier throughput, with room for the backlog.
		restored := f.load * float64(min(w.latency, 2*f.latency)) / float64(max(f.latency, 1)) * 5 / 4
		*f = floor{size: restored, latency: w.latency, setAt: now, hits: 1}
	case f.setAt == 0, now.Sub(f.setAt) > floorTime && f.size > load && w.sample.overflowed(),
		(w.latency - f.latency).Abs() > f.latency/4+w.sample.margin():
		*f = floor{size: min(load*floorShare, w.size*shrinkTo), load: load, latency: w.latency, setAt: now}
	case w.sample.overflowed() && w.starvesCommits():
		f.size, f.hits = min(f.size, load)*floorShare, 0
	case settled && size < f.size:
		if f.hits = min(f.hits+1, 8); f.hits > 1 {
			f.size = min(f.size*float64(16+f.hits)/16, float64(2*w.inFlight+2))
		}
	}
	w.size = max(size, f.size, w.keptSize(), 1)
}

// keptSize returns the size that a window keeps although the store rejects requests. Without it, transactions would
// yield a short queue entirely to a client that does not adapt.
func (w *window) keptSize() float64 {
	if w.sample.overflowed() && !w.sample.collapsed() && w.fullLoad >= minExperiment && w.latency <= maxTarget {
		return w.fullLoad * keptShare
	}
	return 0
}

// settled reports whether the sample shows the effect of shrinking to the floor. For transactions that takes three
// round trips: one for the earlier prewrites to drain, one for their commits, which no window counts, and one to
// measure. Before that, the client would take its own commits for the load of others.
func (w *window) settled() bool {
	s := &w.sample
	return !s.prewrites || s.overflowed() || s.start.Sub(w.floor.setAt) >= 3*w.floor.latency
}

// starvesCommits reports whether so many prewrites are rejected that few transactions finish. Commits and rollbacks
// compete with new prewrites for the places in the queue. A small window tolerates less, since it is likely one of
// many.
func (w *window) starvesCommits() bool { return bits.OnesCount32(w.prewrites) > min(2+int(w.size), 18) }

// grow enlarges a window that is in use. The constant step evens out the shares of several clients.
func (w *window) grow(now ports.Instant, target time.Duration) {
	const step = 0.5
	s, size := &w.sample, w.size
	w.floor.size, w.floor.hits, w.floor.load = w.floor.size*31/32, w.floor.hits/2, 0
	switch {
	case w.neededAt < s.start:
		return
	case w.overflows(now):
		size = size * 17 / 16
	case s.timed == 0 || s.mean(s.latency) < w.base*5/4 || s.quick*4 >= s.timed && s.mean(s.latency) > w.base+target:
		size += size // there is no queue, or only some requests are slow
	default:
		size = min(max(s.sizeFor(target), size), size+size)
	}
	w.size = min(size+step, max(w.size, float64(2*w.inFlight+2)))
}
