package dialtest

import (
	"sync"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// Clock implements [ports.Timers], and can jump ahead. Safe for concurrent use.
type Clock struct {
	mu    sync.Mutex
	start time.Time
	// timers maps each pending timer to the instant at which it is due.
	timers map[*time.Timer]ports.Instant
}

// NewClock starts a clock.
func NewClock() *Clock {
	return &Clock{start: time.Now().Add(-time.Second), timers: map[*time.Timer]ports.Instant{}}
}

// Now implements [ports.Timers].
func (c *Clock) Now() ports.Instant {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now()
}

func (c *Clock) now() ports.Instant { return ports.Instant(time.Since(c.start)) }

// Arm implements [ports.Timers].
func (c *Clock) Arm(at ports.Instant, tok ports.Tok, sink ports.Sink) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var timer *time.Timer
	timer = time.AfterFunc(at.Sub(c.now()), func() {
		c.mu.Lock()
		delete(c.timers, timer)
		c.mu.Unlock()
		sink.Post(ports.Event{Kind: ports.EventTimer, Tok: tok, Now: c.Now()})
	})
	c.timers[timer] = at
}

// Pause advances the clock by d at once, as if the process had been stopped for that time. Timers that became due
// during the pause fire late.
func (c *Clock) Pause(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.start = c.start.Add(-d)
	for timer, at := range c.timers {
		if timer.Stop() {
			timer.Reset(at.Sub(c.now()))
		}
	}
}
