package kernel

import (
	"fmt"
	"io"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/ports"
)

// Kernel lets events happen, one after the other, in virtual time. It asks the chooser, counts faults, and hashes and
// traces what happens. One goroutine uses it.
type Kernel struct {
	// Chooser decides what can happen in more than one way. Faults are the classes of faults that it may choose.
	Chooser choose.Chooser
	Faults  choose.FaultSet
	// Healed: no fault begins any more.
	Healed bool
	// Trace receives a line for each note that Describe has a text for; with nil, none is made.
	Trace    io.Writer
	Describe func(n Note, a, b, c uint64) string

	now     ports.Instant
	events  uint64
	hash    Digest
	running *Task
	agenda  agenda
	counts  choose.Counts
	tasks   []*Task
}

// New returns a kernel. Its time begins above 0.
func New(chooser choose.Chooser, faults choose.FaultSet) *Kernel {
	return &Kernel{Chooser: chooser, Faults: faults, now: ports.Instant(time.Second), hash: Start}
}

// Now returns the present instant.
func (k *Kernel) Now() ports.Instant { return k.now }

// Advance lets time pass until an instant at least, without an event.
func (k *Kernel) Advance(to ports.Instant) { k.now = max(k.now, to) }

// Next returns the instant of the next event, [ports.Never] when there is none.
func (k *Kernel) Next() ports.Instant { return k.agenda.next() }

// Add plans an event. One whose instant has passed happens next.
func (k *Kernel) Add(at ports.Instant, e Event) { k.agenda.add(at, e) }

// After plans a call of f.
func (k *Kernel) After(at ports.Instant, f func()) { k.agenda.add(max(at, k.now), call(f)) }

// call is an event that is a function.
type call func()

// Happen implements [Event].
func (f call) Happen() { f() }

// Planned calls f with each event that has not happened yet, in no order.
func (k *Kernel) Planned(f func(Event)) { k.agenda.each(f) }

// Step lets the next event happen and reports whether there was one.
func (k *Kernel) Step() bool {
	e, at := k.agenda.pop(ports.Never)
	if e != nil {
		k.happen(e, at)
	}
	return e != nil
}

// happen lets an event happen that was taken from the agenda.
func (k *Kernel) happen(e Event, at ports.Instant) {
	k.now = max(k.now, at)
	k.events++
	e.Happen()
}

// Run steps until done reports true, at most until the given instant, and returns what done said last. A nil done never
// is.
func (k *Kernel) Run(until ports.Instant, done func() bool) bool {
	for {
		if done != nil && done() {
			return true
		}
		e, at := k.agenda.pop(until)
		if e == nil {
			k.now = max(k.now, until)
			return false
		}
		k.happen(e, at)
	}
}

// Choose asks the chooser, unless there is nothing to choose from.
func (k *Kernel) Choose(site choose.Site, n int) int {
	if n < 2 {
		return 0
	}
	value := k.Chooser.Choose(site, n)
	if value < 0 || value >= n {
		panic(fmt.Sprintf("sim: chooser answered %d of %d at site %s", value, n, site))
	}
	return value
}

// Faultless reports whether no fault can begin, so that no site of faults needs to be asked.
func (k *Kernel) Faultless() bool { return k.Healed || k.Faults == 0 }

// Choice asks a site of faults: 0 when faults are over, or not allowed.
func (k *Kernel) Choice(site choose.Site, n int) int {
	if k.Healed || k.Faults&site.Faults() == 0 {
		return 0
	}
	return k.Choose(site, n)
}

// Fault asks a site whether a fault happens now, and counts it.
func (k *Kernel) Fault(site choose.Site, f choose.Fault) bool {
	if k.Choice(site, 2) == 0 {
		return false
	}
	k.Count(f)
	return true
}

// Count counts a fault that happens now.
func (k *Kernel) Count(f choose.Fault) {
	k.counts[f]++
	k.Note(NoteFault, uint64(f), 0, 0)
}

// Counts returns how often each fault has happened.
func (k *Kernel) Counts() choose.Counts { return k.counts }

// Events returns the number of events that happened.
func (k *Kernel) Events() uint64 { return k.events }

// Travel returns the time that a message needs.
func (k *Kernel) Travel() ports.Instant {
	return TravelTime * ports.Instant(1+k.Chooser.Choose(choose.SiteDelay, 16))
}
