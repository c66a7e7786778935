package watch

import (
	"bytes"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// span is a part of the watched range with its own progress.
//
//	queued ──a locator is free──▶ locating ──leader found──▶ scanning ──RowInitialized──▶ live
//	  ▲  ▲                           │                          │                          │
//	  │  └───────────────────────────┴──────────────────────────┴─────error or silence─────┤
//	  └──ticks── resting ◀──the same, several times in a row───────────────────────────────┘
type span struct {
	keys ports.KeyRange `fp:"shared"`
	// next is the index of the following span, or 0 for the last one.
	next  int
	state spanState
	// resolved is the timestamp up to which the span's changes are known. It is the checkpoint of a scanning span.
	resolved ports.Timestamp
	// lockFree is a timestamp up to which the span had no lock before its registration began, or 0. The span is resolved
	// up to there when the scan ends.
	lockFree ports.Timestamp
	// failures counts the registrations that have ended since the last resolved timestamp. rest is the number of ticks
	// until a resting span is queued.
	failures, rest uint8
	registration
}

// registration is the state of a span that is scanning or live.
type registration struct {
	id    ports.FeedID
	store ports.StoreID
	// silent counts the ticks since the last event, and held those since the resolved timestamp last advanced.
	silent, held uint16
	// nearRaw is set if the region can hold keys that TiKV's change feed takes for raw keys.
	nearRaw bool
	// lossy is set if prewrites were dropped during the scan. The scan's other prewrites may be older than those.
	lossy     bool
	prewrites entries
}

type spanState uint8

const (
	spanUnused spanState = iota
	spanQueued
	spanResting
	spanLocating
	spanScanning
	spanLive
)

func (s *span) registered() bool { return s.state == spanScanning || s.state == spanLive }

// spanList holds spans that cover the watched range. Element 0 is the first in key order.
type spanList struct {
	all []span
	// free has the indexes of unused elements. queue has those of the queued spans, oldest first; it may also name spans
	// that have been joined since.
	free, queue []int
	// byID has the indexes of the registered spans.
	byID map[ports.FeedID]int `fp:"-"`
	// low is the lowest resolved timestamp, and atLow is the number of spans that have it. If atLow is 0, low is stale.
	low   ports.Timestamp `fp:"-"`
	atLow int             `fp:"-"`
}

// reset replaces all spans with one queued span.
func (l *spanList) reset(keys ports.KeyRange, from ports.Timestamp) {
	*l = spanList{all: []span{{keys: keys, resolved: from}}, byID: map[ports.FeedID]int{}}
	l.enqueue(0)
}

func (l *spanList) enqueue(i int) {
	l.all[i].state = spanQueued
	l.queue = append(l.queue, i)
}

// dequeue returns the span that has been queued longest.
func (l *spanList) dequeue() (int, bool) {
	for len(l.queue) > 0 {
		i := l.queue[0]
		if l.queue = l.queue[1:]; l.all[i].state == spanQueued {
			return i, true
		}
	}
	return 0, false
}

// lowest returns the lowest resolved timestamp. It visits the spans only after all spans with the previous result have
// advanced.
func (l *spanList) lowest() ports.Timestamp {
	if l.atLow > 0 {
		return l.low
	}
	l.low = noLimit
	for i := range l.all {
		switch s := &l.all[i]; {
		case s.state == spanUnused:
		case s.resolved < l.low:
			l.low, l.atLow = s.resolved, 1
		case s.resolved == l.low:
			l.atLow++
		}
	}
	return l.low
}

// raise advances a span's resolved timestamp.
func (l *spanList) raise(s *span, to ports.Timestamp) {
	if s.resolved == l.low && l.atLow > 0 {
		l.atLow--
	}
	s.resolved = to
}

// cut ends span i, which is not registered, before the key end, and queues the rest as a new span. It does nothing if
// end is unbounded or outside the span.
func (l *spanList) cut(i int, end []byte) {
	s := &l.all[i]
	if len(end) == 0 || !s.keys.Contains(end) || bytes.Equal(end, s.keys.Start) {
		return
	}
	rest := span{keys: ports.KeyRange{Start: end, End: s.keys.End}, next: s.next, resolved: s.resolved}
	rest.lockFree = s.lockFree
	j := len(l.all)
	if n := len(l.free); n > 0 {
		j, l.free = l.free[n-1], l.free[:n-1]
	} else {
		l.all = append(l.all, span{})
	}
	l.all[j], l.all[i].keys.End, l.all[i].next = rest, end, j
	if rest.resolved == l.low && l.atLow > 0 {
		l.atLow++
	}
	l.enqueue(j)
}

// join adds the following span to span i. Neither is registered.
func (l *spanList) join(i int) {
	j := l.all[i].next
	s, other := &l.all[i], &l.all[j]
	if s.resolved == l.low && other.resolved == l.low && l.atLow > 0 {
		l.atLow--
	}
	s.keys.End, s.next, s.resolved = other.keys.End, other.next, min(s.resolved, other.resolved)
	s.lockFree = min(s.lockFree, other.lockFree)
	*other = span{}
	l.free = append(l.free, j)
}

const (
	// eagerRetries is the number of registrations in a row that may end before their span rests. maxRest is the longest
	// rest in ticks.
	eagerRetries = 2
	maxRest      = 4
	// silentTicks is the silence that ends a live registration. It doubles with each timeout, up to maxLiveTimeouts times,
	// since a store may be configured to send resolved timestamps more rarely.
	silentTicks     = 8
	maxLiveTimeouts = 6
	// scanTicks is that limit for a scan, and doubles up to maxTimeouts times, to nine hours. A store sends nothing while
	// a scan waits for other scans or finds no rows (initializer.rs: initialize; delegate.rs: on_min_ts).
	scanTicks   = 64
	maxTimeouts = 9
)

// silenceLimit returns the ticks of silence that end a span's registration.
func (w *Watch) silenceLimit(s *span) uint16 {
	if s.state == spanScanning {
		return scanTicks << w.timeouts
	}
	return silentTicks << min(w.timeouts, maxLiveTimeouts)
}

// forget drops span i's registration, which the store has ended or is told to end. Its prewrites come again with the
// next scan.
func (w *Watch) forget(i int) {
	s := &w.spans.all[i]
	delete(w.spans.byID, s.id)
	w.feedOf(s.store).registrations--
	w.prewriteBytes -= s.prewrites.bytes
	w.request++
	s.registration, s.state = registration{}, spanLocating
}

// deregister ends span i's registration.
func (w *Watch) deregister(i int, out *sm.Effects) {
	s := &w.spans.all[i]
	out.Deregister(w.feedOf(s.store).stream, s.id)
	w.forget(i)
}

// retry schedules the next registration of span i. overloaded means that the store has asked for a backoff.
func (w *Watch) retry(i int, overloaded bool) {
	s := &w.spans.all[i]
	s.failures = min(s.failures+1, eagerRetries+maxRest)
	if s.failures <= eagerRetries && !overloaded {
		w.spans.enqueue(i)
		return
	}
	s.state, s.rest = spanResting, max(s.failures, eagerRetries+1)-eagerRetries
}

// tickSpans counts a tick for each span. It reports whether silence has ended a registration. A feed that has been
// silent for as long ends with it.
func (w *Watch) tickSpans(out *sm.Effects) (timedOut bool) {
	for i := range w.spans.all {
		s := &w.spans.all[i]
		if s.state == spanResting {
			if s.rest--; s.rest == 0 {
				w.spans.enqueue(i)
			}
		}
		if !s.registered() {
			continue
		}
		if s.state == spanLive {
			s.held = min(s.held+1, heldTicks)
		}
		limit := w.silenceLimit(s)
		if s.silent++; s.silent <= limit {
			continue
		}
		if timedOut = true; w.feedOf(s.store).silent >= limit {
			w.notify(Notice{Kind: NoticeSilent, Store: s.store})
			w.closeFeed(s.store, out)
		} else {
			w.deregister(i, out)
			w.retry(i, false)
		}
	}
	return timedOut
}
