package sim

import "time"

// alarm wakes one waiting goroutine at a set time. Other goroutines can change that time.
type alarm interface {
	// set makes wait return after d. It replaces the previous setting. Calls must not be concurrent.
	set(d time.Duration)
	// wait blocks until the alarm fires and returns true. It returns false after close.
	wait() bool
	close()
}

// timerAlarm is an alarm based on a Go timer. It is the only alarm that works in a [testing/synctest] bubble, where
// time does not advance while a goroutine is blocked outside the Go runtime.
type timerAlarm struct {
	timer *time.Timer
	quit  chan struct{}
}

func newTimerAlarm() *timerAlarm {
	return &timerAlarm{timer: time.NewTimer(0), quit: make(chan struct{})}
}

func (a *timerAlarm) set(d time.Duration) { a.timer.Reset(d) }

func (a *timerAlarm) wait() bool {
	select {
	case <-a.timer.C:
		return true
	case <-a.quit:
		return false
	}
}

func (a *timerAlarm) close() {
	a.timer.Stop()
	close(a.quit)
}
