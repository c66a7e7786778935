package dialtest

import (
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx/ports"
)

const (
	// tick is the precision of a [RunningClock].
	tick = 5 * time.Millisecond
	// maxStep is the maximum by which a [RunningClock] advances between two readings.
	maxStep = 2 * tick
)

// RunningClock implements [ports.Timers] for tests with real sockets. It follows real time while the process gets CPU
// time, and slows down when it does not, so that time limits hold on a starved machine. Safe for concurrent use.
type RunningClock struct {
	quit chan struct{}
	done sync.WaitGroup

	mu       sync.Mutex
	now      ports.Instant
	lastRead time.Time
	alarms   []alarm
}

type alarm struct {
	at   ports.Instant
	tok  ports.Tok
	sink ports.Sink
}

// NewRunningClock starts a clock.
func NewRunningClock() *RunningClock {
	c := &RunningClock{quit: make(chan struct{}), now: ports.Instant(time.Second), lastRead: time.Now()}
	c.done.Go(func() {
		for {
			select {
			case <-time.After(tick):
				c.postDue()
			case <-c.quit:
				return
			}
		}
	})
	return c
}

// Now implements [ports.Timers].
func (c *RunningClock) Now() ports.Instant {
	c.mu.Lock()
	defer c.mu.Unlock()
	wall := time.Now()
	c.now, c.lastRead = c.now.Add(min(wall.Sub(c.lastRead), maxStep)), wall
	return c.now
}

// Arm implements [ports.Timers].
func (c *RunningClock) Arm(at ports.Instant, tok ports.Tok, sink ports.Sink) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.alarms = append(c.alarms, alarm{at, tok, sink})
}

func (c *RunningClock) postDue() {
	now := c.Now()
	var due []alarm
	c.mu.Lock()
	c.alarms = slices.DeleteFunc(c.alarms, func(a alarm) bool {
		if a.at <= now {
			due = append(due, a)
		}
		return a.at <= now
	})
	c.mu.Unlock()
	for _, a := range due {
		a.sink.Post(ports.Event{Kind: ports.EventTimer, Tok: a.tok, Now: now})
	}
}

// Close stops the clock's goroutine and waits for it to exit.
func (c *RunningClock) Close() {
	close(c.quit)
	c.done.Wait()
}
