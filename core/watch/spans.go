package watch

import (
	"bytes"
	"iter"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// span is a part of the watched range with its own progress.
//
//	queued ──a locator is free──▶ locating ──leader found──▶ scanning ──RowInitialized──▶ live
//	  ▲  ▲                           │                          │                          │
//	  │  └───────────────────────────┴──────────────────────────┴──error, silence or stall─┤
//	  └──ticks── backoff ◀──the same, several times in a row───────────────────────────────┘
type span struct {
	keys ports.KeyRange `fp:"shared"`
	// next is the index of the following span, or 0 for the last one.
	next  int
	state spanState
	progress
	// staleLock is set if the store tracks a lock that no longer exists. The next registration then needs a companion.
	staleLock bool
	// probed is set if an earlier round has probed the span's regions, and this round has not tried to register it yet.
	probed bool
	// failures counts the consecutive registrations that have ended or could not be located. A resolved timestamp resets
	// it, and so does [Watch.rescan]. backoff is the number of ticks until the span is queued.
	failures, backoff uint8
	denials           denials
	registration
}

// progress is the part of a span's state that describes its keys, and so survives splits and merges of regions.
type progress struct {
	// resolved is the timestamp up to which the changes are known. It is the checkpoint of a scanning span.
	resolved ports.Timestamp
	// lockFree is the highest timestamp up to which a search for locks has found no pending commit, or 0. If the span is
	// registered now, it is resolved up to lockFree when the registration's scan ends.
	lockFree ports.Timestamp
	// idle counts the ticks since resolved last advanced or [Watch.rescan] reset the count. Ticks in the states queued
	// and scanning do not count. interrupted is set if a registration has ended since resolved last advanced.
	idle        uint16
	interrupted bool
	// lostScans counts those of these registrations whose changes were spilled.
	lostScans uint8
}

type spanState uint8

const (
	spanUnused spanState = iota
	spanQueued
	spanBackoff
	spanLocating
	spanScanning
	spanLive
)

func (s *span) registered() bool { return s.state == spanScanning || s.state == spanLive }

// spanList holds spans that cover the watched range. Element 0 is the first in key order.
type spanList struct {
	all []span
	// free lists the indexes of unused elements. queue lists the indexes of the queued spans, in their order; it may
	// also name spans that have been joined since.
	free, queue []int
	// byID maps the IDs of registrations and companions to the indexes of their spans.
	byID map[registrationID]int `fp:"-"`
	// low is the lowest resolved timestamp, and atLow is the number of spans that have it. If atLow is 0, low is stale.
	low   ports.Timestamp `fp:"-"`
	atLow int             `fp:"-"`
}

// reset replaces all spans with one queued span.
func (l *spanList) reset(keys ports.KeyRange, from ports.Timestamp) {
	*l = spanList{all: []span{{keys: keys, resolved: from}}, byID: map[registrationID]int{}}
	l.enqueue(0)
}

// inOrder yields the spans with their indexes, in key order.
func (l *spanList) inOrder() iter.Seq2[int, *span] {
	return func(yield func(int, *span) bool) {
		for i := 0; i < len(l.all) && yield(i, &l.all[i]) && l.all[i].next != 0; {
			i = l.all[i].next
		}
	}
}

// enqueue queues span i. A span that has lost a scan goes first, because few spans are scanned until it has advanced.
func (l *spanList) enqueue(i int) {
	l.all[i].state = spanQueued
	if l.all[i].lostScans > 0 {
		l.queue = slices.Insert(l.queue, 0, i)
	} else {
		l.queue = append(l.queue, i)
	}
}

// dequeue returns the first queued span.
func (l *spanList) dequeue() (int, bool) {
	for len(l.queue) > 0 {
		i := l.queue[0]
		l.queue = l.queue[1:]
		if l.all[i].state == spanQueued {
			return i, true
		}
	}
	return 0, false
}

// lowest returns the lowest resolved timestamp of all spans. The result is cached, and is computed again only when
// every span at that timestamp has advanced.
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

// raise advances a span's resolved timestamp. It does nothing if the span has already reached the given timestamp.
func (l *spanList) raise(s *span, to ports.Timestamp) {
	if to <= s.resolved {
		return
	}
	if s.resolved == l.low && l.atLow > 0 {
		l.atLow--
	}
	s.progress = progress{resolved: to, lockFree: s.lockFree}
	s.failures = 0
}

// cut splits span i, which is not registered, at the key end. The keys from end onwards become a new span, which is
// queued. cut does nothing if end is unbounded, is the span's first key, or lies outside the span.
func (l *spanList) cut(i int, end []byte) {
	s := &l.all[i]
	if len(end) == 0 || !s.keys.Contains(end) || bytes.Equal(end, s.keys.Start) {
		return
	}
	rest := span{keys: ports.KeyRange{Start: end, End: s.keys.End}, next: s.next, progress: s.progress, probed: s.probed}
	j := len(l.all)
	if n := len(l.free); n > 0 {
		j, l.free = l.free[n-1], l.free[:n-1]
	} else {
		l.all = append(l.all, span{})
	}
	l.all[j] = rest
	l.all[i].keys.End = end
	l.all[i].next = j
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
	s.keys.End = other.keys.End
	s.next = other.next
	s.progress = progress{
		resolved: min(s.resolved, other.resolved), lockFree: min(s.lockFree, other.lockFree),
		idle: max(s.idle, other.idle), interrupted: s.interrupted || other.interrupted,
		lostScans: max(s.lostScans, other.lostScans),
	}
	*other = span{}
	l.free = append(l.free, j)
}
