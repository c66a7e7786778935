package simtest

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// hangTimeout is the real time after which a run without progress is considered hung. progressChecks is how often
// progress is checked in that time. deadlockChecks is the number of consecutive checks that must find a deadlock.
const (
	hangTimeout    = time.Minute
	progressChecks = 120
	deadlockChecks = 4
)

// turnTimeout is the real time without progress after which the overlay stops running one goroutine at a time. The
// running goroutine may be waiting for another without blocking, in a loop or in a system call.
const turnTimeout = 10 * time.Second

// watchdog detects, in real time, a run whose virtual clock has stopped. A goroutine that waits for a mutex does not
// count as blocked in a synctest bubble. A task that holds the mutex while it waits for the cluster therefore stops the
// run, because the task's response is delivered only when all other goroutines are blocked.
type watchdog struct {
	progress atomic.Uint64
	// bubble is the name of the run's bubble in stack traces.
	bubble atomic.Pointer[string]
	// runtime holds the run's goRuntime. concurrent is set once the watchdog has let the run go on concurrently.
	runtime    atomic.Value
	concurrent atomic.Bool
	// deadlock receives the failure of a run that a mutex has stopped.
	deadlock chan Failure
	// suspicion receives a wait that seems endless, but that a timer outside the run may yet end.
	suspicion chan Failure
	// spin receives the call stack of a goroutine that has kept the run from making progress for turnTimeout.
	spin chan string
	// checks counts the checks of progress. It measures real time for code in the bubble.
	checks atomic.Int64
	quit   chan struct{}
	ended  sync.WaitGroup
}

func watch(name string, test Test) *watchdog {
	return watchWith(hangTimeout, test, func(stalled time.Duration, report string) {
		panic(fmt.Sprintf("simtest: %s has made no progress for %v of real time. %s", name, stalled, report))
	})
}

// watchWith starts a watchdog that calls onHang, with the stall's duration and a report of its likely cause and all
// stacks, after timeout without progress, unless a mutex explains the stall. It measures time by counting its checks,
// so a pause of the whole process, as at a debugger's breakpoint, counts as a single check.
func watchWith(timeout time.Duration, test Test, onHang func(stalled time.Duration, report string)) *watchdog {
	d := &watchdog{
		quit: make(chan struct{}), deadlock: make(chan Failure, 1), suspicion: make(chan Failure, 1),
		spin: make(chan string, 1),
	}
	d.ended.Go(func() {
		ticker := time.NewTicker(max(timeout/progressChecks, 1))
		defer ticker.Stop()
		for last, stalledChecks, deadlocked := uint64(0), 0, 0; ; {
			select {
			case <-d.quit:
				return
			case <-ticker.C:
				d.checks.Add(1)
			}
			if now := d.progress.Load(); now != last {
				last, stalledChecks, deadlocked = now, 0, 0
				continue
			}
			stalledChecks++
			stalled, stacks := timeout*time.Duration(stalledChecks)/progressChecks, allStacks()
			if stalled >= turnTimeout {
				d.onLongTurn(stacks, test)
			}
			waiter, idle := d.mutexWaiter(stacks)
			text := heldMutexText
			if hasOverlay { // the holder is outside the run, and may be sleeping
				text, idle = outsideMutexText, false
			}
			if waiter == "" {
				waiter, idle = d.outsideWaiter(stacks)
				text = outsideWaitText
			}
			deadlocked++
			if waiter == "" || !idle {
				deadlocked = 0
			}
			switch {
			case deadlocked == deadlockChecks && text == outsideWaitText:
				d.suspect(framesOf(waiter, rootOf(test)))
			case deadlocked == deadlockChecks || waiter != "" && stalled >= timeout:
				d.deadlock <- Failure{Kind: "stuck", Text: text, Trace: framesOf(waiter, rootOf(test))}
				return
			case stalled >= timeout:
				onHang(stalled, d.explainHang(stacks, test)+"\n\n"+stacks)
				return
			}
		}
	})
	return d
}

// onLongTurn reports where the run spins, and leaves it to Go's scheduler if that lets another goroutine run.
func (d *watchdog) onLongTurn(stacks string, test Test) {
	if trace := d.spinner(stacks, test); trace != "" {
		select {
		case d.spin <- trace:
		default:
		}
	}
	if d.goRuntime().RunConcurrently() {
		d.concurrent.Store(true)
	}
}

const heldMutexText = "a goroutine waits here for a mutex whose holder is in a call of the client, sleeps or waits. " +
	"Virtual time stands still while a goroutine waits for a mutex, so the holder cannot continue.\n" +
	"Run the test with " + overlayCommand + " in place of go test, which lets time go on.\n" +
	"Or unlock the mutex before the call, or replace it with a channel of capacity 1, or test this code in real time " +
	"with embed.Open."

const outsideMutexText = "a goroutine has waited here for a minute of real time for a mutex that was locked outside " +
	"this run, for example by a parallel test. The whole run waits for such a mutex."

const spinText = "A goroutine keeps running without blocking. Does it spin on an atomic or another variable? Virtual " +
	"time stands still until every goroutine blocks, so no call of the client and no sleep can end. Wait on a channel, " +
	"or call time.Sleep in the loop. The goroutine runs here:\n"

const unknownHangText = "Is a mutex held across a call of the client, or does something wait for the network?"

// explainHang returns the likely cause of a hang for which no waiting goroutine was found.
func (d *watchdog) explainHang(stacks string, test Test) string {
	if trace := d.spinner(stacks, test); trace != "" {
		return spinText + trace
	}
	return unknownHangText
}

// spinner returns the call stack of a goroutine of the run that does not block, or "". Under the overlay those that
// wait for their turn are runnable too, so it prefers the one that has the turn.
func (d *watchdog) spinner(stacks string, test Test) (trace string) {
	holder := fmt.Sprintf("goroutine %d ", d.goRuntime().TurnHolder())
	for g := range d.goroutines(stacks) {
		if g.inBubble && g.computes() && (trace == "" || strings.HasPrefix(g.name, holder)) {
			trace = framesOf(g.frames, rootOf(test))
		}
	}
	return trace
}

// mutexWaiter returns the frames of a goroutine in the run's bubble that waits for a mutex, provided that no goroutine
// in the bubble can run. idle is set if none outside it can run either, since such a goroutine might hold the mutex.
// Neither result depends on the machine's speed.
func (d *watchdog) mutexWaiter(stacks string) (waiter string, idle bool) {
	idle = true
	for g := range d.goroutines(stacks) {
		switch {
		case !g.inBubble:
			idle = idle && !g.is("runn", "syscall")
		case g.waitsForMutex():
			waiter = cmp.Or(waiter, g.frames)
		case !g.durable():
			return "", false
		}
	}
	return waiter, idle
}

func (d *watchdog) goRuntime() goRuntime {
	if r, begun := d.runtime.Load().(goRuntime); begun {
		return r
	}
	return plainRuntime{}
}

func (d *watchdog) stop() {
	close(d.quit)
	d.ended.Wait()
}
