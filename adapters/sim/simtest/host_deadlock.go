package simtest

import (
	"maps"
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// deadlockTime is how long goroutines must wait for each other's mutexes to count as deadlocked. A cycle can end by
// itself, because any goroutine may unlock a mutex.
const deadlockTime = time.Minute

// cycleCheckInterval is the time between two looks at a cycle that is too young to count.
const cycleCheckInterval = time.Second

// checkDeadlock fails the run if goroutines of the hosts are deadlocked, and reports whether they are. It is called
// before the end of a start would hide that.
func (hs *hosts) checkDeadlock() bool {
	w := hs.w
	if len(w.failures) > 0 || !hs.isDeadlocked() {
		return false
	}
	w.fail("stuck", "goroutines of a host have waited for each other's mutexes for %v", deadlockTime)
	w.reportMutexWaiters()
	hs.deadlocked, w.aborted = true, true
	return true
}

// isUndecided reports whether a cycle that existed at the given time is still there, but is no deadlock yet.
func (hs *hosts) isUndecided(since ports.Instant) bool {
	return len(hs.w.failures) == 0 && hs.hasCycle(hs.w.sim.Now().Sub(since)) && !hs.isDeadlocked()
}

// isDeadlocked reports whether a cycle has lasted for deadlockTime since the last stall at a call or suspension. Such a
// fault may have stopped the goroutine that ends the cycle.
func (hs *hosts) isDeadlocked() bool {
	return hs.w.sim.Now().Sub(hs.w.faults.standstillEnd) >= deadlockTime && hs.hasCycle(deadlockTime)
}

// awaitCycles is called when the test has ended. It lets time pass until the current cycles have ended, or fail the
// run. hs may be nil.
func (hs *hosts) awaitCycles() {
	if hs == nil {
		return
	}
	w := hs.w
	hs.lingers = true
	for since := w.sim.Now(); hs.isUndecided(since); {
		w.faults.stand(w.main, w.sim.Now().Add(cycleCheckInterval))
	}
	if hs.checkDeadlock() {
		w.FailNow()
	}
}

// hasCycle reports whether two or more goroutines have waited for each other for at least the given time. One that
// waits for its own mutex does not count, since correct programs use such a mutex as a signal.
func (hs *hosts) hasCycle(age time.Duration) (found bool) {
	unseeded(func() {
		awaited := map[uint64][]uint64{}
		hs.runtime.EachWait(func(waiter, other uint64, waited int64) {
			if waiter != other && time.Duration(waited) >= age {
				awaited[waiter] = append(awaited[waiter], other)
			}
		})
		isWaiting := func(id uint64) bool { return awaited[id] != nil }
		isFree := func(_ uint64, others []uint64) bool { return !slices.ContainsFunc(others, isWaiting) }
		for size := -1; size != len(awaited); {
			size = len(awaited)
			maps.DeleteFunc(awaited, isFree)
		}
		found = len(awaited) > 0
	})
	return found
}
