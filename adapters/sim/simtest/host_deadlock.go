package simtest

import (
	"maps"
	"slices"
	"time"
)

// deadlockTime is how long goroutines must wait for each other's mutexes to count as deadlocked. A cycle can end by
// itself, because any goroutine may unlock a mutex.
const deadlockTime = time.Minute

// mutexWait is a call of Lock or RLock by the goroutine waiter, which the goroutine other keeps waiting.
type mutexWait struct{ call, waiter, other uint64 }

// checkDeadlock fails the run if goroutines wait for each other's mutexes, which the end of the hosts would hide. It
// lets time pass only while they do. hs may be nil.
func (hs *hosts) checkDeadlock() {
	if hs == nil || len(hs.w.failures) > 0 {
		return
	}
	w := hs.w
	end := w.sim.Now().Add(deadlockTime)
	for waits := hs.mutexWaits(); hasCycle(waits); {
		if w.sim.Now() >= end {
			w.fail("stuck", "goroutines still wait for each other's mutexes %v after the test has ended", deadlockTime)
			w.FailNow()
		}
		w.faults.stand(w.main, w.sim.Now().Add(time.Second))
		current := hs.mutexWaits() // a series of brief cycles is no deadlock
		maps.DeleteFunc(waits, func(wait mutexWait, _ bool) bool { return !current[wait] })
	}
}

// mutexWaits returns the set of current waits. It omits those for a goroutine's own mutex, which correct programs use
// as a signal.
func (hs *hosts) mutexWaits() map[mutexWait]bool {
	waits := map[mutexWait]bool{}
	hs.runtime.EachWait(func(call, waiter, other uint64) {
		if waiter != other {
			waits[mutexWait{call, waiter, other}] = true
		}
	})
	return waits
}

// hasCycle reports whether some goroutines wait for each other. It removes those that wait only for goroutines that do
// not wait, until none is left to remove.
func hasCycle(waits map[mutexWait]bool) bool {
	awaited := map[uint64][]uint64{}
	for wait := range waits {
		awaited[wait.waiter] = append(awaited[wait.waiter], wait.other)
	}
	isWaiting := func(id uint64) bool { return awaited[id] != nil }
	for size := -1; size != len(awaited); {
		size = len(awaited)
		maps.DeleteFunc(awaited, func(_ uint64, others []uint64) bool { return !slices.ContainsFunc(others, isWaiting) })
	}
	return len(awaited) > 0
}
