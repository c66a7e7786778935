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
	// ListenInterval is how often a [ListeningClock] must be read while an answer is awaited.
	ListenInterval = 100 * time.Millisecond
	// maxGap is the most that the time between two readings counts. The rest of it is a pause.
	maxGap = ListenInterval + ListenInterval/2
	// maxExtension is the listening time by which pauses can extend a [Limit] beyond its deadline.
	maxExtension = ports.SilenceLimit
)

// ListeningClock measures listening time: the time during which the process has run, and could have received an answer.
// It stands still while the process is stopped, frozen or starved of CPU time, which it detects by late readings. The
// silence of a server is measured on it, since answers may wait unread in a socket during such a pause.
//
// The zero value is ready for use. Not safe for concurrent use.
type ListeningClock struct {
	last   ports.Instant
	paused time.Duration
}

// Read returns the listening time at now, an instant of the ordinary clock. It never goes back.
func (c *ListeningClock) Read(now ports.Instant) ports.Instant {
	if gap := now.Sub(c.last); gap > maxGap && c.last != 0 {
		c.paused += gap - maxGap
	}
	c.last = max(c.last, now)
	return c.last.Add(-c.paused)
}

// Limit is the time limit for one answer. It passes at its deadline, unless the process has paused before. Then it is
// extended by the pauses, but by one second of listening time at most, in which answers that have arrived are read.
type Limit struct {
	deadline ports.Instant
	// listened is the listening time at which the limit passes.
	listened ports.Instant
}

// Limit returns a limit that begins at the last reading of the clock.
func (c *ListeningClock) Limit(deadline ports.Instant) Limit {
	return Limit{deadline: deadline, listened: deadline.Add(-c.paused)}
}

// Left returns the listening time from the last reading of the clock until a limit passes, at most; 0 if it has passed.
func (c *ListeningClock) Left(l *Limit) time.Duration {
	if c.last < l.deadline {
		return l.deadline.Sub(c.last)
	}
	now := c.Read(c.last)
	l.listened = min(l.listened, now.Add(maxExtension))
	return max(l.listened.Sub(now), 0)
}

// AfterLimit calls f on a goroutine of its own when a [Limit] of length d has passed, unless stop was called before.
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
		left, wanted := listening.Left(&limit), !stopped
		if wanted && left > 0 {
			timer.Reset(min(left, ListenInterval))
		}
		mu.Unlock()
		if wanted && left == 0 {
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

// errLimitPassed is the error of a call that [Within] has cancelled.
var errLimitPassed = status.FromContextError(context.DeadlineExceeded).Err()

// Within makes a call, and cancels it when a [Limit] of length d has passed. The error then has gRPC's code
// DeadlineExceeded.
func Within(ctx context.Context, clock ports.Timers, d time.Duration, call func(context.Context) error) error {
	if d <= 0 {
		return errLimitPassed
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer AfterLimit(clock, d, func() { cancel(context.DeadlineExceeded) })()
	err := call(ctx)
	cancelled := status.Code(err) == codes.Canceled || errors.Is(err, context.Canceled)
	if cancelled && errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
		return errLimitPassed
	}
	return err
}
