package dial

import (
	"sync/atomic"
	"time"
)

const (
	// monitorPeriod is twice the time after which the runtime preempts a goroutine.
	monitorPeriod = 20 * time.Millisecond
	// busyCalls is the least number of calls in a period for which the timer is set again.
	busyCalls = 16
)

// monitorTimer limits how long the runtime's monitor thread sleeps while raw system calls are made.
//
// That thread preempts goroutines that run for long. When the program is idle, it sleeps until the next ordinary system
// call or the next timer. Without both, goroutines that an answer has woken could compute for a minute while others
// wait for their turn. All connections of an adapter share one timer.
type monitorTimer struct {
	timer *time.Timer
	// set: the timer fires within monitorPeriod. calls counts the system calls since it was set.
	set   atomic.Bool
	calls atomic.Int32
}

func newMonitorTimer() *monitorTimer {
	m := new(monitorTimer)
	m.timer = time.AfterFunc(time.Hour, m.fire)
	m.timer.Stop()
	return m
}

// allowsRaw reports whether the next system call may be a raw one. If not, the timer has just been set, and an ordinary
// call must follow, which wakes the thread so that it sees the timer.
func (m *monitorTimer) allowsRaw() bool {
	if !m.set.Load() && m.set.CompareAndSwap(false, true) {
		m.timer.Reset(monitorPeriod)
		return false
	}
	m.calls.Add(1)
	return true
}

func (m *monitorTimer) fire() {
	if m.calls.Swap(0) >= busyCalls {
		m.timer.Reset(monitorPeriod)
	} else {
		m.set.Store(false)
	}
}
