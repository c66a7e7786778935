package dial

import (
	"sync/atomic"
	"time"
)

const (
	// monitorPeriod is the delay of the monitorTimer. It is twice the time after which the runtime preempts a goroutine.
	monitorPeriod = 20 * time.Millisecond
	// busyCalls is the number of system calls that one monitorPeriod must have for the timer to be rearmed.
	busyCalls = 16
)

// monitorTimer limits how long the Go runtime's monitor thread (sysmon) sleeps while raw system calls are in use.
//
// sysmon preempts long-running goroutines. When the program is idle, sysmon sleeps until the next ordinary system call
// or timer. If neither occurs, goroutines woken by a response could run for a minute and starve other goroutines. All
// connections of an adapter share one timer.
type monitorTimer struct {
	timer *time.Timer
	// armed is true if the timer will fire within monitorPeriod. calls counts the system calls since the timer was armed.
	armed atomic.Bool
	calls atomic.Int32
}

func newMonitorTimer() *monitorTimer {
	m := new(monitorTimer)
	m.timer = time.AfterFunc(time.Hour, m.fire)
	m.timer.Stop()
	return m
}

// allowsRaw reports whether the next system call may be raw. It returns false when it has just armed the timer: the
// caller must then make an ordinary system call, which wakes sysmon so that it sees the timer.
func (m *monitorTimer) allowsRaw() bool {
	if !m.armed.Load() && m.armed.CompareAndSwap(false, true) {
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
		m.armed.Store(false)
	}
}
