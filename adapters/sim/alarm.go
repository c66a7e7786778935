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
	// due holds a value if the alarm was set to a time that has already come.
	due  chan struct{}
	quit chan struct{}
}

func newTimerAlarm() *timerAlarm {
	return &timerAlarm{timer: time.NewTimer(0), due: make(chan struct{}, 1), quit: make(chan struct{})}
}

// set never resets the timer to zero. In a bubble of Go 1.25, doing so while another goroutine waits for the timer can
// leave a lock of the runtime held, so that the next Reset hangs (go.dev/issue/76052).
func (a *timerAlarm) set(d time.Duration) {
	select {
	case <-a.due:
	default:
	}
	if d > 0 {
		a.timer.Reset(d)
		return
	}
	a.timer.Stop()
	a.due <- struct{}{}
}

func (a *timerAlarm) wait() bool {
	select {
	case <-a.timer.C:
		return true
	case <-a.due:
		return true
	case <-a.quit:
		return false
	}
}

func (a *timerAlarm) close() {
	a.timer.Stop()
	close(a.quit)
}
