package kernel

import "github.com/tikvx/tikvx/ports"

// Event is something that will happen. What it is about is known to its package only.
type Event interface {
	// Happen is called once, at the event's instant.
	Happen()
}

// agenda is a wheel for what happens soon, as most does, and a 4-ary heap for the rest: timers, what was due
// already, and what would make a list of the wheel long. Events of one instant happen in the order in which they were
// added.
type agenda struct {
	sequence uint64
	slots    []slot
	// soonest is the instant of the first slot, if there is one. It is read for each event, the slots seldom.
	soonest ports.Instant
	wheel   wheel
}

type slot struct {
	at ports.Instant
	// order keeps things of one instant in the order in which they were added.
	order uint64
	event Event
}

func (s *slot) before(o *slot) bool { return s.at < o.at || s.at == o.at && s.order < o.order }

// add plans an event.
func (a *agenda) add(at ports.Instant, e Event) {
	w := &a.wheel // its methods are small enough to be inlined, which saves calls for each event
	a.sequence++
	if w.free == 0 {
		w.grow()
	}
	if w.near(at) {
		if link := w.place(at); link != nil {
			w.insert(link, at, a.sequence, e)
			return
		}
	}
	a.addFar(at, e)
}

func (a *agenda) addFar(at ports.Instant, e Event) {
	a.slots = append(a.slots, slot{at: at, order: a.sequence, event: e})
	a.up(len(a.slots) - 1)
	a.soonest = a.slots[0].at
}

// next returns the instant of the first event, [ports.Never] when there is none.
func (a *agenda) next() ports.Instant {
	at := ports.Never
	if len(a.slots) > 0 {
		at = a.soonest
	}
	if spoke := a.wheel.first(); spoke < spokes {
		at = min(at, a.wheel.head(spoke).at)
	}
	return at
}

// pop removes the first event and returns it with its instant; nil when there is none until an instant.
func (a *agenda) pop(until ports.Instant) (Event, ports.Instant) {
	if spoke := a.wheel.first(); spoke < spokes {
		near := a.wheel.head(spoke)
		if near.at <= until && (near.at < a.soonest || len(a.slots) == 0 || near.before(&a.slots[0])) {
			return a.wheel.pop(spoke, near), near.at
		}
	}
	if len(a.slots) > 0 && a.soonest <= until {
		return a.popFar()
	}
	return nil, 0
}

func (a *agenda) popFar() (Event, ports.Instant) {
	first, last := a.slots[0], len(a.slots)-1
	a.slots[0] = a.slots[last]
	a.slots[last].event = nil
	a.slots = a.slots[:last]
	if last > 0 {
		a.down(0)
		a.soonest = a.slots[0].at
	}
	a.wheel.turn(first.at)
	return first.event, first.at
}

// each calls f with each event, in no order.
func (a *agenda) each(f func(Event)) {
	for i := range a.slots {
		f(a.slots[i].event)
	}
	for i := range a.wheel.entries {
		if e := a.wheel.entries[i].event; e != nil {
			f(e)
		}
	}
}

func (a *agenda) up(i int) {
	moved := a.slots[i]
	for i > 0 {
		parent := (i - 1) / 4
		if !moved.before(&a.slots[parent]) {
			break
		}
		a.slots[i] = a.slots[parent]
		i = parent
	}
	a.slots[i] = moved
}

func (a *agenda) down(i int) {
	moved := a.slots[i]
	for {
		first := 4*i + 1
		if first >= len(a.slots) {
			break
		}
		least := first
		for c := first + 1; c < min(first+4, len(a.slots)); c++ {
			if a.slots[c].before(&a.slots[least]) {
				least = c
			}
		}
		if !a.slots[least].before(&moved) {
			break
		}
		a.slots[i] = a.slots[least]
		i = least
	}
	a.slots[i] = moved
}
