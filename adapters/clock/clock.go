// Package clock implements [ports.Timers] on the monotonic clock of the process. One goroutine waits for the earliest
// alarm. All alarms are in a heap and need no timers of the Go runtime.
package clock

import (
	"sync"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// Clock implements [ports.Timers]. Safe for concurrent use.
type Clock struct {
	start time.Time
	wake  chan struct{}
	quit  chan struct{}
	done  chan struct{}

	mu     sync.Mutex
	alarms heap
	// sleepsUntil is the instant at which the goroutine will wake up, or 0 while it is awake.
	sleepsUntil ports.Instant
	closed      bool
}

var _ ports.Timers = (*Clock)(nil)

// New starts a clock.
func New() *Clock {
	c := &Clock{
		// The first instant is one second, because the zero instant means "not set".
		start: time.Now().Add(-time.Second),
		wake:  make(chan struct{}, 1), quit: make(chan struct{}), done: make(chan struct{}),
	}
	go c.run()
	return c
}

// Now implements [ports.Timers].
func (c *Clock) Now() ports.Instant { return ports.Instant(time.Since(c.start)) }

// Arm implements [ports.Timers]. After Close it does nothing.
func (c *Clock) Arm(at ports.Instant, tok ports.Tok, sink ports.Sink) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return
	}
	c.alarms.push(alarm{at: at, tok: tok, sink: sink})
	wake := at < c.sleepsUntil
	if wake {
		c.sleepsUntil = 0
	}
	c.mu.Unlock()
	if wake {
		select {
		case c.wake <- struct{}{}:
		default:
		}
	}
}

// Close stops the clock's goroutine and waits for it to exit. Pending alarms are dropped.
func (c *Clock) Close() {
	c.mu.Lock()
	closed := c.closed
	c.closed, c.alarms = true, nil
	c.mu.Unlock()
	if !closed {
		close(c.quit)
	}
	<-c.done
}

// maxSleep is the maximum time for which the goroutine sleeps.
const maxSleep = 24 * time.Hour

// run posts alarms until the clock is closed.
func (c *Clock) run() {
	defer close(c.done)
	timer := time.NewTimer(maxSleep)
	defer timer.Stop()
	var due []alarm
	for {
		var sleep time.Duration
		due, sleep = c.takeDue(due[:0])
		for i := range due {
			due[i].sink.Post(ports.Event{Kind: ports.EventTimer, Tok: due[i].tok, Now: c.Now()})
		}
		if len(due) > 0 {
			clear(due)
			continue
		}
		timer.Reset(sleep)
		select {
		case <-timer.C:
		case <-c.wake:
		case <-c.quit:
			return
		}
	}
}

// takeDue removes the expired alarms and appends them to due. If there are none, it also returns the time until the
// next alarm.
func (c *Clock) takeDue(due []alarm) ([]alarm, time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.Now()
	for len(c.alarms) > 0 && c.alarms[0].at <= now {
		due = append(due, c.alarms.pop())
	}
	c.sleepsUntil = ports.Never
	if len(due) > 0 {
		c.sleepsUntil = 0
	} else if len(c.alarms) > 0 {
		c.sleepsUntil = min(c.alarms[0].at, now.Add(maxSleep))
		return due, c.sleepsUntil.Sub(now)
	}
	return due, maxSleep
}
