package limit

import (
	"cmp"
	"time"

	"github.com/tikvx/tikvx/ports"
)

const (
	// A queue endangers locks when its latency has grown by queueGrowth, to more than half of their shortest TTL. Its
	// callers must have the time for trialRounds round trips, or the trial would fail them.
	queueGrowth, longQueue, trialRounds = 1.5, 1500 * time.Millisecond, 6
	// minMissTime is how long callers must miss their deadlines before a first window appears. Most slow spells end
	// sooner, and a trial would fail more calls than they do.
	minMissTime = 2 * time.Second
	// relapseTime is how long after the last need of a window missed deadlines count at once. In an overload by many
	// clients, single windows come and go, and a wait for each would let the store's queue return.
	relapseTime = 30 * time.Second
)

// standingQueue sums up the consecutive samples in which the store had a queue. It is zero without one.
type standingQueue struct {
	// lowest is the lowest mean latency of these samples, and shortestBudget the shortest deadline.
	lowest, shortestBudget time.Duration
	// missesSince is when callers began to miss their deadlines, plus the length of the interruptions. It is 0 if they do
	// not. rateAtMisses is the throughput at that beginning.
	missesSince  ports.Instant
	rateAtMisses float64
}

// noteBudget records the time that a request's caller had. 0 means no deadline.
func (q *standingQueue) noteBudget(budget time.Duration) {
	q.shortestBudget = min(cmp.Or(q.shortestBudget, budget), cmp.Or(budget, q.shortestBudget))
}

// update adds a complete sample. While the latency hovers around the deadline, only some samples have misses. The
// others add no time to them, but do not end them, or a mild overload would get no window.
func (q *standingQueue) update(now ports.Instant, s *sample) {
	if !s.queued() {
		*q = standingQueue{}
		return
	}
	q.lowest = min(cmp.Or(q.lowest, s.meanLatency()), s.meanLatency())
	switch {
	case s.someMiss() && q.missesSince == 0:
		q.missesSince, q.rateAtMisses = now, s.rate()
	case !s.someMiss() && q.missesSince != 0:
		q.missesSince = min(q.missesSince.Add(now.Sub(s.start)), now)
	}
}

// onDemand records that a call needs a region. If only another region's silence has shown a queue, the queue and its
// window are forgotten. That region may be stuck, and its requests would keep all slots. The price is that an overload
// may go unnoticed if the new region has too few requests to show it.
func (w *window) onDemand(region ports.RegionID) {
	if w.silentRegion != 0 && region != w.silentRegion {
		w.remove()
		w.queue, w.neededAt = standingQueue{}, 0
		w.suspectRegion, w.silentRegion, w.last.suggestsQueue = w.silentRegion, 0, false
	}
}

// needsTrial reports whether a queue does harm: it makes callers miss their deadlines, or endangers locks. A stall
// counts only after [ports.SilenceLimit], as most end sooner.
func (w *window) needsTrial(now ports.Instant) bool {
	if w.stalled(now, w.sample.meanLatency()) && w.serving(now) {
		return false
	}
	return w.missesDeadlines(now) || w.endangersLocks()
}

func (w *window) missesDeadlines(now ports.Instant) bool {
	s := &w.sample
	switch {
	case w.active() && !w.overflows(now):
		// The window shrinks with the queue anyway, and a small client's trial fails unless the others have one too.
		return s.nearlyAllMiss()
	case w.active(), w.neededAt != 0 && now.Sub(w.neededAt) < relapseTime:
		return s.someMiss()
	}
	return s.someMiss() && now.Sub(w.queue.missesSince) >= minMissTime
}

func (w *window) endangersLocks() bool {
	latency := w.sample.meanLatency()
	return w.sample.queued() && latency > max(longQueue, scale(w.queue.lowest, queueGrowth)) &&
		w.queue.shortestBudget > trialRounds*latency
}
