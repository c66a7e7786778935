package dial

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/ports"
)

const (
	// ListenInterval is how often a [ListeningClock] must be read while a response is outstanding.
	ListenInterval = 100 * time.Millisecond
	// maxGap is the longest interval between two clock readings that counts in full. Any excess counts as a process pause.
	maxGap = ListenInterval + ListenInterval/2
	// maxExtension is the maximum listening time by which process pauses can extend a [Limit] beyond its deadline.
	maxExtension = ports.SilenceLimit
)

// ListeningClock measures listening time: the time during which the process was running and could have received a
// response. The clock stands still while the process is stopped, frozen or starved of CPU time; it detects such a pause
// from a late call to Read. Server timeouts use this clock, because responses may wait unread in a socket during a
// pause.
//
// The zero value is ready for use. Not safe for concurrent use.
type ListeningClock struct {
	last   ports.Instant
	paused time.Duration
}

// Read returns the listening time at now, an instant of the ordinary clock. The result never decreases.
func (c *ListeningClock) Read(now ports.Instant) ports.Instant {
	if gap := now.Sub(c.last); gap > maxGap && c.last != 0 {
		c.paused += gap - maxGap
	}
	c.last = max(c.last, now)
	return c.last.Add(-c.paused)
}

// Limit is the timeout for one response. It expires at its deadline, unless the process has paused. Pauses extend the
// timeout by at most one second of listening time, so that responses that have already arrived can be read.
type Limit struct {
	deadline ports.Instant
	// listeningDeadline is the listening time at which the limit expires.
	listeningDeadline ports.Instant
}

// Limit returns a limit that begins at the last reading of the clock.
func (c *ListeningClock) Limit(deadline ports.Instant) Limit {
	return Limit{deadline: deadline, listeningDeadline: deadline.Add(-c.paused)}
}

// Left returns the maximum listening time that remains until l expires, counted from the clock's last reading. It
// returns 0 if l has expired.
func (c *ListeningClock) Left(l *Limit) time.Duration {
	if c.last < l.deadline {
		return l.deadline.Sub(c.last)
	}
	now := c.Read(c.last)
	l.listeningDeadline = min(l.listeningDeadline, now.Add(maxExtension))
	return max(l.listeningDeadline.Sub(now), 0)
}

// AfterLimit calls f in its own goroutine when a [Limit] of length d expires, unless stop is called first.
func AfterLimit(clock ports.Timers, d time.Duration, f func()) (stop func()) {
	var (
		mu        sync.Mutex
		listening ListeningClock
		timer     *time.Timer
		stopped   bool
	)
	now := clock.Now()
	listening.Read(now)
	limit := listening.Limit(now.Add(d))
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(min(d, ListenInterval), func() {
		mu.Lock()
		listening.Read(clock.Now())
		left, active := listening.Left(&limit), !stopped
		if active && left > 0 {
			timer.Reset(min(left, ListenInterval))
		}
		mu.Unlock()
		if active && left == 0 {
			f()
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		stopped = true
		timer.Stop()
	}
}

// errLimitExpired is the error of a call that [Within] has cancelled.
var errLimitExpired = status.FromContextError(context.DeadlineExceeded).Err()

// Within runs call, and cancels its context when a [Limit] of length d expires. The error then has the gRPC code
// DeadlineExceeded.
func Within(ctx context.Context, clock ports.Timers, d time.Duration, call func(context.Context) error) error {
	if d <= 0 {
		return errLimitExpired
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer AfterLimit(clock, d, func() { cancel(context.DeadlineExceeded) })()
	err := call(ctx)
	cancelled := status.Code(err) == codes.Canceled || errors.Is(err, context.Canceled)
	if cancelled && errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
		return errLimitExpired
	}
	return err
}
