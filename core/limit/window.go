package limit

import (
	"cmp"
	"math/bits"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

const (
	// Without a window, a sample has at least minResults results and lasts minSampleTime. It is dropped after
	// maxSampleTime. A client with fewer than minLoad requests in flight has nothing to hold back.
	minResults, minLoad          = 8, 4
	minSampleTime, maxSampleTime = 20 * time.Millisecond, 10 * time.Second
	// shrinkTo is the share of the load that just fits to which a window shrinks. Clients that all adapt therefore see the
	// signal end.
	shrinkTo = 0.8
	// floorShare is the share of its load below which a window does not shrink until the latency has reacted. The floor
	// is set anew after floorTime if it has outgrown the load.
	floorShare, floorTime = 0.6, 5 * time.Second
	// sharedAfter is the number of signals at the floor after which the queue counts as that of other clients.
	sharedAfter = 3
	// calmTime is how long a window remains after the last signal or wait.
	calmTime = 2 * time.Second
	// unknownBase stands in for the latency of a store that has served nothing yet.
	unknownBase = 250 * time.Millisecond
)

// window limits the reads, or the writes, that are in flight to an overloaded store. It keeps the store's queue short
// but never empty, so that the store works at full speed and its responses arrive in time.
//
//	none ──rejections, timeouts or a growing queue──▶ active ──calmTime, or the store is down──▶ none
//
// After each sample, an active window moves towards the size at which the latency meets its target. It shrinks only
// as long as that helps. If the latency stays the same, the store is slow or its queue belongs to clients that do not
// adapt, and the window grows back in spite of the signal.
type window struct {
	// size is 0 while there is no window.
	size float64
	// inFlight counts the requests of the current epoch; see tick.
	inFlight int
	epoch    uint32
	// resting has the times at which the slots of rejected requests become free. They count as in flight for the usual
	// latency, since a request that followed at once would find the queue still full.
	resting []ports.Instant
	// prewrites has a bit for each of the last 32 prewrites, set if it was rejected.
	prewrites uint32
	sample    sample
	// base is the lowest latency so far, and lastLatency that of the last served request. latency is the mean of the last
	// sample in which most requests were served.
	base, lastLatency, latency time.Duration
	// onset is the latency at which the store's current queue was first seen, or 0.
	onset time.Duration
	floor floor
	// The times of the last result, served request, full queue, and signal or wait.
	resultAt, servedAt, overflowAt, neededAt ports.Instant
	// bypassedAt is when a request last exceeded the window; see [Gate.bypass].
	bypassedAt ports.Instant
}

// floor is the minimum size of a window while the latency stays about the same.
type floor struct {
	size    float64
	latency time.Duration
	setAt   ports.Instant
	// hits counts the recent samples that would have made the window smaller.
	hits int
}

func (w *window) active() bool { return w.size > 0 }

func (w *window) hasRoom() bool { return !w.active() || w.inFlight < int(w.size) }

// state returns what calls need to know of the window.
func (w *window) state(now ports.Instant) sm.Window {
	if !w.active() {
		return sm.Window{}
	}
	return sm.Window{Active: true, Serving: w.serving(now), Shared: w.floor.hits >= sharedAfter}
}

func (w *window) serving(now ports.Instant) bool {
	return w.servedAt != 0 && now.Sub(w.servedAt) < ports.SilenceLimit
}

// observe records the result of a request, and reports whether that completes the sample.
func (w *window) observe(now ports.Instant, r *Request, res result) bool {
	s, latency := &w.sample, max(now.Sub(r.sentAt), 1)
	w.resultAt = now
	if s.results == 0 || now.Sub(s.start) > maxSampleTime {
		*s = sample{start: now}
	}
	switch res {
	case resultNone:
		return false
	case resultBroken:
		w.remove()
		return false
	case resultRejected:
		s.rejected++
		if w.active() && w.serving(now) {
			w.inFlight, w.resting = w.inFlight+1, append(w.resting, now.Add(min(w.lastLatency, maxTarget)))
		}
		s.fullAt += w.inFlight
		s.blame(r.Region)
	case resultServed:
		w.servedAt, w.lastLatency, w.base = now, latency, min(cmp.Or(w.base, latency), latency)
	case resultExpired:
	}
	// A deadline that even the idle store could hardly meet says nothing.
	if res != resultRejected && r.Budget >= 2*max(cmp.Or(w.base, unknownBase), minTarget) {
		s.addLatency(r, latency, w.base, res == resultExpired)
	} else if res == resultExpired {
		return false
	}
	s.results++
	if r.Verb == ports.VerbPrewrite {
		w.notePrewrite(res)
	}
	s.partial = s.partial || res == resultServed && r.Region == s.region
	if w.active() {
		return s.results >= minResults/2 && now.Sub(s.start) >= min(cmp.Or(s.mean(s.latency), w.latency), maxTarget)
	}
	return s.results >= minResults && now.Sub(s.start) >= minSampleTime || s.rejected == minResults && s.spread
}

func (w *window) notePrewrite(res result) {
	if w.prewrites <<= 1; res == resultRejected {
		w.prewrites |= 1
	}
}

// endSample starts the next sample. If adapts is set, the last one may create or resize the window.
func (w *window) endSample(now ports.Instant, adapts bool) {
	s := &w.sample
	if s.timed > 2*s.expired {
		w.latency = s.mean(s.latency)
	}
	switch {
	case w.active():
		w.resize(now)
	case adapts && w.detectOverload(now):
		w.size, w.neededAt = float64(w.inFlight+1), now
		w.resize(now)
	}
	*s = sample{}
}

// detectOverload reports whether the sample calls for a window. A constant latency does not, however long it is: the
// store then keeps up with the load.
func (w *window) detectOverload(now ports.Instant) bool {
	s := &w.sample
	latency := s.mean(s.latency)
	if s.queued() {
		w.onset = min(cmp.Or(w.onset, latency), latency)
	} else {
		w.onset = 0
	}
	grows := s.queued() && latency > w.onset*3/2
	loaded := w.inFlight >= minLoad || s.inFlight > s.timed*minLoad/2
	return loaded && (grows || s.collapsed() || s.overflowed() && s.rejected > 1 && w.serving(now))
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
		w.overflowAt, load, fits = now, min(load, full), min(fits, full)
	}
	w.shrink(now, load, min(fits*shrinkTo, w.size))
}

// shrink sets the size, but not below the floor. load is the number of requests that caused the signal.
func (w *window) shrink(now ports.Instant, load, size float64) {
	f := &w.floor
	switch {
	case w.sample.collapsed():
		*f = floor{}
	case f.setAt == 0, now.Sub(f.setAt) > floorTime && f.size > load, (w.latency - f.latency).Abs() > f.latency/4:
		*f = floor{size: min(load*floorShare, w.size*shrinkTo), latency: w.latency, setAt: now}
	case w.sample.overflowed() && w.starvesCommits():
		f.size, f.hits = min(f.size, load)*floorShare, 0
	case size < f.size:
		if f.hits = min(f.hits+1, 8); f.hits > 1 {
			f.size = min(f.size*float64(16+f.hits)/16, float64(2*w.inFlight+2))
		}
	}
	w.size, w.neededAt = max(size, f.size, 1), now
}

// starvesCommits reports whether so many prewrites are rejected that few transactions finish. Commits and rollbacks
// compete with new prewrites for the places in the queue. A small window tolerates less, since it is likely one of
// many.
func (w *window) starvesCommits() bool { return bits.OnesCount32(w.prewrites) > min(2+int(w.size), 18) }

// grow enlarges a window that is in use. The constant step evens out the shares of several clients.
func (w *window) grow(now ports.Instant, target time.Duration) {
	const step = 0.5
	s, size := &w.sample, w.size
	w.floor.size, w.floor.hits = w.floor.size*31/32, w.floor.hits/2
	switch {
	case w.neededAt < s.start:
		return
	case w.overflowAt != 0 && now.Sub(w.overflowAt) < calmTime:
		size = size * 17 / 16
	case s.timed == 0 || s.mean(s.latency) < w.base*5/4 || s.mean(s.latency) > w.base+target:
		size += size // there is no queue, or only some requests are slow
	default:
		size = min(max(s.sizeFor(target), size), size+size)
	}
	w.size = min(size+step, max(w.size, float64(2*w.inFlight+2)))
}

// tick removes a window that is no longer needed. If requests wait and those in flight have long been silent, the
// latter stop counting: they may be long scans, or lost.
func (w *window) tick(now ports.Instant, waiting bool) {
	for len(w.resting) > 0 && w.resting[0] <= now {
		w.inFlight, w.resting = w.inFlight-1, w.resting[1:]
	}
	switch {
	case !w.active():
	case waiting:
		w.neededAt = now
		if now.Sub(w.resultAt) >= min(max(2*w.latency, maxTarget), ports.SilenceLimit) {
			w.epoch, w.inFlight, w.resting, w.resultAt = w.epoch+1, 0, nil, now
		}
	case now.Sub(w.neededAt) >= calmTime:
		w.remove()
	}
}

func (w *window) remove() {
	*w = window{inFlight: w.inFlight - len(w.resting), epoch: w.epoch, base: w.base}
}
