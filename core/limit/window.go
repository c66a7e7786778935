package limit

import (
	"cmp"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

const (
	// Without a window, a sample has at least minResults results and lasts minSampleTime. It is dropped after
	// maxSampleTime. A client with fewer than minLoad requests in flight has nothing to hold back.
	minResults, minLoad          = 8, 4
	minSampleTime, maxSampleTime = 20 * time.Millisecond, 10 * time.Second
	// minQueueTime is how long a queue must last before it counts as an overload.
	minQueueTime = 100 * time.Millisecond
	// calmTime is how long a window remains after the last rejection or wait.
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
	occupancy
	// prewrites has a bit for each of the last 32 prewrites, set if it was rejected.
	prewrites uint32
	sample    sample
	// base is the lowest latency so far, and lastLatency that of the last served request. latency is the mean of the last
	// sample in which most requests were served.
	base, lastLatency, latency time.Duration
	// redirectBase is the lowest latency of a NotLeader response.
	redirectBase time.Duration
	// lastOnTarget means that lastLatency met its request's target.
	lastOnTarget bool
	// onset is the latency at which the store's current queue was first seen, or 0. onsetAt is about when it began.
	onset   time.Duration
	onsetAt ports.Instant
	// fullLoad is the number of requests that were in flight when the store's queue was first full.
	fullLoad float64
	floor    floor
	// The times of the last served request, full queue, and rejection or wait.
	servedAt, overflowAt, neededAt ports.Instant
	// bypassedAt is when a request last exceeded the window; see [Gate.bypass].
	bypassedAt ports.Instant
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

// overflows reports whether the store's queue was recently full. Only then does the window apply to scans and plans.
// Otherwise they would fill it for as long as they run, although they are not what it measures.
func (w *window) overflows(now ports.Instant) bool {
	return w.overflowAt != 0 && now.Sub(w.overflowAt) < calmTime
}

// observe records the result of a request, and reports whether that completes the sample.
func (w *window) observe(now ports.Instant, r *Request, res result) bool {
	s, latency := &w.sample, max(now.Sub(r.sentAt), 1)
	if w.noteResult(now, r, res); res == resultExpired && w.overtaken(r) {
		return false
	}
	if s.results == 0 || now.Sub(s.start) > maxSampleTime {
		*s = sample{start: now}
	}
	base := w.base
	switch res {
	case resultNone:
		return false
	case resultBroken:
		w.remove()
		return false
	case resultRejected:
		w.overflowAt = now
		s.rejected++
		if w.active() && w.serving(now) {
			w.rest(now.Add(min(w.lastLatency, maxTarget)))
		}
		s.fullAt += w.inFlight
		s.blame(r.Region)
	case resultServed:
		w.servedAt, w.lastLatency, w.base = now, latency, min(cmp.Or(w.base, latency), latency)
		base, w.lastOnTarget = w.base, latency <= w.base+targetOf(r.Budget)
	case resultRedirected:
		// During an election, retries fill a follower's queue, and these responses are the only sign of it. A quick one
		// does not enlarge a window, since it does not show that a write would be quick too.
		w.redirectBase = min(cmp.Or(w.redirectBase, latency), latency)
		if base = w.redirectBase; w.active() && latency <= base+targetOf(r.Budget) {
			return false
		}
		w.servedAt, w.lastLatency = now, latency
	case resultExpired:
	}
	if res != resultRejected && !w.isAbsurd(r.Budget) {
		s.addLatency(r, latency, base, res == resultExpired)
	} else if res == resultExpired {
		return false
	}
	s.results++
	if r.Verb == ports.VerbPrewrite {
		w.notePrewrite(res)
		s.prewrites = true
	}
	// At a store that is known to be overloaded, one region's timeouts count too. They may be all that the client sees.
	if r.Region == s.region && (res == resultServed || res == resultRedirected || res == resultExpired && w.active()) {
		s.partial = true
	}
	if w.active() {
		return s.results >= minResults/2 && now.Sub(s.start) >= min(cmp.Or(s.mean(s.latency), w.latency), maxTarget)
	}
	return s.results >= minResults && now.Sub(s.start) >= minSampleTime || s.rejected == minResults && s.spread
}

// isAbsurd reports whether a caller's deadline is too short to say anything about the store: even the idle store could
// hardly meet it, or it is shorter than a latency that is fine for other callers.
func (w *window) isAbsurd(budget time.Duration) bool {
	return budget < 2*max(cmp.Or(w.base, unknownBase), minTarget) ||
		!w.active() && w.lastOnTarget && budget < w.lastLatency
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
		w.onsetAt = cmp.Or(w.onsetAt, s.start.Add(-latency))
	} else {
		w.onset, w.onsetAt = 0, 0
	}
	grows := s.queued() && latency-s.margin() > w.onset*3/2
	loaded := w.inFlight >= minLoad || s.inFlight > s.timed*minLoad/2
	lasts := now.Sub(w.onsetAt) >= minQueueTime
	return loaded && (lasts && (grows || s.collapsed()) || s.overflowed() && s.rejected > 1 && w.serving(now))
}

// tick frees the slots that no longer count, and removes a window that is no longer needed.
func (w *window) tick(now ports.Instant, waiting bool) {
	w.endRests(now)
	switch {
	case !w.active():
	case waiting:
		w.neededAt = now
		w.age(now, w.latency)
	case now.Sub(w.neededAt) >= calmTime:
		w.remove()
	}
}

func (w *window) remove() {
	w.endRests(ports.Never)
	*w = window{occupancy: w.occupancy, base: w.base, redirectBase: w.redirectBase}
}
