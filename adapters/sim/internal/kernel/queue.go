package kernel

import "github.com/tikvx/tikvx/ports"

// Event is a scheduled action. It is opaque to the kernel.
type Event interface {
	// Happen is called once, at the scheduled time.
	Happen()
}

// eventQueue is the priority queue of scheduled events. Most events are due soon and go into a timing wheel. A 4-ary
// heap holds the rest: distant timers, overdue events, and events whose wheel bucket is too long. Events with the same
// time run in insertion order.
type eventQueue struct {
	sequence uint64
	heap     []queuedEvent
	// heapMin caches the time of the heap's first event, if there is one. The cache saves time, because every event needs
	// this value and few events need the heap itself.
	heapMin ports.Instant
	wheel   wheel
}

type queuedEvent struct {
	at ports.Instant
	// order is the insertion sequence number. It breaks ties between events with the same time.
	order uint64
	event Event
}

func (s *queuedEvent) before(o *queuedEvent) bool {
	return s.at < o.at || s.at == o.at && s.order < o.order
}

// add schedules an event.
func (a *eventQueue) add(at ports.Instant, e Event) {
	w := &a.wheel // the wheel's methods are small enough to be inlined, which saves calls per event
	a.sequence++
	if w.free == 0 {
		w.grow()
	}
	if w.covers(at) {
		if link := w.findLink(at); link != nil {
			w.insert(link, at, a.sequence, e)
			return
		}
	}
	a.pushHeap(at, e)
}

func (a *eventQueue) pushHeap(at ports.Instant, e Event) {
	a.heap = append(a.heap, queuedEvent{at: at, order: a.sequence, event: e})
	a.siftUp(len(a.heap) - 1)
	a.heapMin = a.heap[0].at
}

// next returns the time of the earliest event, or [ports.Never] if the queue is empty.
func (a *eventQueue) next() ports.Instant {
	at := ports.Never
	if len(a.heap) > 0 {
		at = a.heapMin
	}
	if bucket := a.wheel.first(); bucket < numBuckets {
		at = min(at, a.wheel.head(bucket).at)
	}
	return at
}

// pop removes the earliest event and returns it with its time. It returns nil if no event is due at or before until.
func (a *eventQueue) pop(until ports.Instant) (Event, ports.Instant) {
	if bucket := a.wheel.first(); bucket < numBuckets {
		near := a.wheel.head(bucket)
		if near.at <= until && (near.at < a.heapMin || len(a.heap) == 0 || near.before(&a.heap[0])) {
			return a.wheel.pop(bucket, near), near.at
		}
	}
	if len(a.heap) > 0 && a.heapMin <= until {
		return a.popHeap()
	}
	return nil, 0
}

func (a *eventQueue) popHeap() (Event, ports.Instant) {
	first, last := a.heap[0], len(a.heap)-1
	a.heap[0] = a.heap[last]
	a.heap[last].event = nil
	a.heap = a.heap[:last]
	if last > 0 {
		a.siftDown(0)
		a.heapMin = a.heap[0].at
	}
	a.wheel.advance(first.at)
	return first.event, first.at
}

// each calls f for every event, in unspecified order.
func (a *eventQueue) each(f func(Event)) {
	for i := range a.heap {
		f(a.heap[i].event)
	}
	for i := range a.wheel.entries {
		if e := a.wheel.entries[i].event; e != nil {
			f(e)
		}
	}
}

func (a *eventQueue) siftUp(i int) {
	moved := a.heap[i]
	for i > 0 {
		parent := (i - 1) / 4
		if !moved.before(&a.heap[parent]) {
			break
		}
		a.heap[i] = a.heap[parent]
		i = parent
	}
	a.heap[i] = moved
}

func (a *eventQueue) siftDown(i int) {
	moved := a.heap[i]
	for {
		first := 4*i + 1
		if first >= len(a.heap) {
			break
		}
		smallest := first
		for c := first + 1; c < min(first+4, len(a.heap)); c++ {
			if a.heap[c].before(&a.heap[smallest]) {
				smallest = c
			}
		}
		if !a.heap[smallest].before(&moved) {
			break
		}
		a.heap[i] = a.heap[smallest]
		i = smallest
	}
	a.heap[i] = moved
}
