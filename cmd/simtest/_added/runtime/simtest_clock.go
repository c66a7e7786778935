package runtime

// simClock records a run's first use of the clock. Only the goroutine that has the turn uses it.
type simClock struct {
	// watched is set from WatchClock until the first use, whose call stack is pcs[:n].
	watched bool
	pcs     [32]uintptr
	n       int
}

// WatchClock begins to look for a use of the clock.
func (r *SimRun) WatchClock() { r.clock.watched = true }

// ClockUse returns the call stack of the first use, which is empty if there was none.
func (r *SimRun) ClockUse() []uintptr { return r.clock.pcs[:r.clock.n] }

// HideClock sets whether the caller's uses of the clock are ignored, and returns the previous setting.
func (*SimRun) HideClock(on bool) (was bool) {
	gp := getg()
	was, gp.sim.hidesClock = gp.sim.hidesClock, on
	return was
}

// simUseClock is called for each reading of the clock, which the start of a timer needs too. A timer that fires reads
// it on the system stack, and does not count again.
func simUseClock() {
	gp := getg()
	if r := simRunOf(gp); r != nil && r.clock.watched && !gp.sim.hidesClock && gp == gp.m.curg {
		r.clock.watched = false
		r.clock.n = callers(1, r.clock.pcs[:])
	}
}

// simSleep is called for each sleep. A search sees those of its tasks, which have called KeepTurn. Any other goroutine
// that sleeps acts as a timer.
func simSleep() {
	if !getg().sim.keepsTurn {
		simUseClock()
	}
}
