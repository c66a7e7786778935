package simtest

import "cmp"

const outsideWaitText = "a goroutine waits here for a channel or a WaitGroup from outside the run, such as a " +
	"package's variable. Virtual time stands still during such a wait, so no call of the client can end.\n" +
	"Make the channel or the WaitGroup inside the test's function, anew for each run."

// outsideWaiter is like mutexWaiter for a goroutine that waits for a channel or a WaitGroup that does not belong to
// the bubble. A goroutine outside that sleeps or waits for I/O may yet end the wait, and is not idle. So may a timer,
// which no stack shows. An idle process is therefore only a reason for a warning.
func (d *watchdog) outsideWaiter(stacks string) (waiter string, idle bool) {
	idle = true
	for g := range d.goroutines(stacks) {
		switch {
		case !g.inBubble:
			idle = idle && !g.is("runn", "syscall", "sleep", "IO wait")
		case g.durable(), g.waitsForMutex():
		case g.is("chan ", "select", "sync.WaitGroup."):
			waiter = cmp.Or(waiter, g.frames)
		default:
			return "", false
		}
	}
	return waiter, idle
}

// suspect warns of a wait at the given frames, unless a warning is pending.
func (d *watchdog) suspect(trace string) {
	const text = "the run fails if this wait lasts for a minute: " + outsideWaitText
	select {
	case d.suspicion <- Failure{Kind: "warning", Text: text, Trace: trace}:
	default:
	}
}
