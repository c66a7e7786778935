package main

import (
	"sync"
	"sync/atomic"
	"time"
)

// progressLogInterval is the time between two lines of a progressLog.
const progressLogInterval = 30 * time.Second

// progressLog prints the state of a long command at a fixed interval if standard error is not a terminal. It has its
// own timer, because a step can take minutes without a callback.
type progressLog struct {
	state   atomic.Pointer[string]
	stopped chan struct{}
	printer sync.WaitGroup
}

// startProgressLog returns a log with a first state. The caller must stop it.
func (s *streams) startProgressLog(state string) *progressLog {
	l := &progressLog{stopped: make(chan struct{})}
	l.set(state)
	if !isTerminal(s.stderr) {
		l.printer.Go(func() { l.print(s, time.Tick(progressLogInterval)) })
	}
	return l
}

func (l *progressLog) print(s *streams, tick <-chan time.Time) {
	for {
		select {
		case <-l.stopped:
			return
		case <-tick:
			if state := *l.state.Load(); state != "" {
				s.noteInPassing("%s", state)
			}
		}
	}
}

// set changes the text of the next lines.
func (l *progressLog) set(state string) { l.state.Store(&state) }

// pause omits the lines until resume is called, so that none follows a prompt.
func (l *progressLog) pause() (resume func()) {
	state := l.state.Swap(new(string))
	return func() { l.state.Store(state) }
}

// stop returns after the last line.
func (l *progressLog) stop() {
	close(l.stopped)
	l.printer.Wait()
}
