package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

const (
	// repeatWindow is the time after the first signal in which further signals are ignored. timeout(1) sends its signal
	// to the command and then to the process group, and a closed terminal can cause two SIGHUPs.
	repeatWindow = time.Second
	// interruptRepeatWindow is that time for SIGINT. It is shorter, so that a second Ctrl-C ends the process.
	interruptRepeatWindow = 200 * time.Millisecond
	// deliveryTimeout limits the wait for a signal that the process has sent to itself.
	deliveryTimeout = 5 * time.Second
)

// interruption is the cancellation cause of a context that a signal has cancelled.
type interruption struct{ signal os.Signal }

// Error implements error.
func (i interruption) Error() string { return i.signal.String() }

// interruptSignals returns the signals after which a command cleans up and exits. SIGHUP is left out if the process
// ignores it, as under nohup, because a handler would end that.
func interruptSignals() []os.Signal {
	if signal.Ignored(syscall.SIGHUP) {
		return []os.Signal{os.Interrupt, syscall.SIGTERM}
	}
	return []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP}
}

// interruptible returns a context that is cancelled by the first of the [interruptSignals]. After [repeatWindow], a
// second signal has its default effect, and terminates the process at once.
//
// The command calls the returned function once, before it chooses its exit status. Afterwards no first signal can be
// lost: it has either cancelled the context, or has its default effect.
func interruptible(parent context.Context) (context.Context, func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, interruptSignals()...)
	return cancelOnSignal(parent, signals, func() { signal.Stop(signals) })
}

// cancelOnSignal returns a context that the first signal cancels. It calls stopHandling when that signal's window for
// repetitions has passed, or when the returned function is called before any signal.
func cancelOnSignal(parent context.Context, signals <-chan os.Signal, stopHandling func()) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(parent)
	stopping := make(chan struct{})
	go func() {
		select {
		case s := <-signals:
			window := repeatWindow
			if s == os.Interrupt {
				window = interruptRepeatWindow
			}
			time.AfterFunc(window, stopHandling)
			cancel(interruption{s})
		case <-stopping:
			stopHandling() // it delivers a signal that the runtime has already caught
			select {
			case s := <-signals:
				cancel(interruption{s})
			default:
				cancel(nil)
			}
		}
	}()
	return ctx, func() {
		close(stopping)
		<-ctx.Done()
	}
}

// canDieOfInterrupt reports whether an unhandled SIGINT terminates the process. The kernel drops that signal for PID 1,
// as in a container, and Go's runtime then exits with 2. A script's background commands start with the signal ignored.
// Call canDieOfInterrupt before [interruptible], whose handler hides that.
func canDieOfInterrupt(pid int) bool { return pid != 1 && !signal.Ignored(os.Interrupt) }

// dieOfInterrupt terminates the process with SIGINT. After an ordinary exit, even with status 130, bash assumes that
// the command has handled Ctrl-C, and continues its script. On Windows, which cannot send the signal, it returns.
func dieOfInterrupt() {
	signal.Reset(os.Interrupt)
	self, err := os.FindProcess(os.Getpid())
	if err == nil && self.Signal(os.Interrupt) == nil {
		time.Sleep(deliveryTimeout) // another thread may receive the signal
	}
}
