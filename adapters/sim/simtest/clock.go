package simtest

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
)

// Clock returns the wall clock of a machine, which a fault can set ahead or behind. Pass it to the application in place
// of [time.Now].
//
// Calls with the same name return the same clock. It is wrong by up to 30 s, and can step in either direction while
// tasks run. Its times have no monotonic reading. Reading it never blocks.
func (w *World) Clock(machine string) func() time.Time {
	w.sched.enter()
	f := w.faults
	i := slices.IndexFunc(f.clocks, func(c *clock) bool { return c.machine == machine })
	if i < 0 {
		i = len(f.clocks)
		f.clocks = append(f.clocks, &clock{machine: machine})
		f.skewClocks()
	}
	return f.clocks[i].now
}

// clock is the wall clock of a machine.
type clock struct {
	machine string
	// offset is its error, in nanoseconds. drawn is set once its initial error is decided.
	offset atomic.Int64
	drawn  bool
}

func (c *clock) now() time.Time { return time.Now().Round(0).Add(time.Duration(c.offset.Load())) }

// clockChange sets the error of a machine's clock or, if clock is nil, steps PD's clock.
type clockChange struct {
	clock *clock
	by    time.Duration
}

// changes returns the errors that the clock can get.
func (c *clock) changes() (list []clockChange) {
	for _, d := range []time.Duration{20 * time.Millisecond, 2 * time.Second, 10 * time.Second, 30 * time.Second} {
		list = append(list, clockChange{c, d}, clockChange{c, -d})
	}
	return list
}

// skewClocks decides about the initial error of each new clock, once faults have begun.
func (f *appFaults) skewClocks() {
	for _, c := range f.clocks {
		if !c.drawn && f.active() {
			c.drawn = true
			f.maybeChangeClock(opportunity{site: sim.SiteClocks, point: c.machine, rate: clockSkewAtStart}, c.changes())
		}
	}
}

// maybeStepClock may step the clock of PD, and that of a machine.
func (f *appFaults) maybeStepClock(at opportunity) {
	if !f.classes.Has(sim.FaultClocks) {
		return
	}
	steps := []clockChange{{by: 4 * time.Second}, {by: 30 * time.Second}, {by: 2 * time.Minute}, {by: -2 * time.Second}}
	drawDelayed(f, at, steps, f.changeClock)
	var changes []clockChange
	for _, c := range f.clocks {
		changes = append(changes, c.changes()...)
	}
	at.point = "machine"
	f.maybeChangeClock(at, changes)
}

// changeClock makes a change. Locks and leases can expire later by its size, so the fault lasts that long.
func (f *appFaults) changeClock(change clockChange) {
	if pd := f.network.PD; change.clock == nil {
		f.countFor("", sim.FaultClocks, "PD's clock steps by %v", change.by)
		pd.MoveClock(change.by)
		f.lasts(max(time.UnixMilli(pd.Physical()).Sub(pd.Clock()), 0))
		return
	}
	direction := "ahead"
	if change.by < 0 {
		direction = "behind"
	}
	f.countFor("", sim.FaultClocks, "the clock of %s is %v %s", change.clock.machine, change.by.Abs(), direction)
	change.clock.offset.Store(int64(change.by))
	f.lasts(change.by.Abs())
}

func (f *appFaults) maybeChangeClock(at opportunity, changes []clockChange) {
	if change, strikes := draw(f, at, changes...); strikes {
		f.changeClock(change)
	}
}
