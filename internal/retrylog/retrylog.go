// Package retrylog writes the warnings of loops that retry without end, so that a failing service does not look like an
// idle one. Such a loop warns at each loss, and at least once a minute while it fails, with the cause.
package retrylog

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// Interval is the minimum time between two warnings of [Loop.Failed]. It is half a minute, so that a loop that reports
// a failure at least once a minute, at even intervals, also warns at least once a minute.
const Interval = 30 * time.Second

var errPending = errors.New("the current attempt is still waiting for a response")

// Loop is the log of one retry loop. It is safe for concurrent use. The arguments args of its methods are further
// attributes, as for [slog.Logger.Log].
type Loop struct {
	// Logger gets the warnings. If it is nil, nothing is logged.
	Logger *slog.Logger
	// Now is the loop's clock. The default is [time.Now].
	Now func() time.Time
	// Grace is how long failures must last before [Loop.Failed] warns of them.
	Grace time.Duration

	mu sync.Mutex
	// failingSince is the time of the first failure after the last success, or zero.
	failingSince time.Time
	// quietUntil is the earliest time of the next warning of Failed. A success does not reset it, so that a loop that
	// fails every other time does not flood the log.
	quietUntil time.Time
}

// Failed reports a failure that the loop will retry. It warns unless it has done so in the last [Interval]. The warning
// has the attributes "error", unless cause is nil, and "for", the time since the failures began.
func (l *Loop) Failed(ctx context.Context, message string, cause error, args ...any) {
	if l.Logger == nil {
		return
	}
	if failing, due := l.recordFailure(); due {
		l.warn(ctx, message, cause, append(slices.Clip(args), "for", failing.Round(time.Second)))
	}
}

func (l *Loop) now() time.Time {
	if l.Now == nil {
		return time.Now()
	}
	return l.Now()
}

func (l *Loop) recordFailure() (failing time.Duration, due bool) {
	now := l.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failingSince.IsZero() {
		l.failingSince = now
	}
	if now.Before(l.quietUntil) || now.Sub(l.failingSince) < l.Grace {
		return 0, false
	}
	l.quietUntil = now.Add(Interval)
	return now.Sub(l.failingSince), true
}

// Succeeded reports that the failures have ended.
func (l *Loop) Succeeded() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failingSince = time.Time{}
}

// Lost warns at once that the loop has lost something, such as a lease or its position.
func (l *Loop) Lost(ctx context.Context, message string, cause error, args ...any) {
	if l.Logger != nil {
		l.warn(ctx, message, cause, args)
	}
}

// Pending calls [Loop.Failed] after each [Interval] of package time, until stop is called. It covers an attempt or a
// backoff that may take more than a minute. cause is the error of the previous attempt, or nil.
func (l *Loop) Pending(ctx context.Context, message string, cause error, args ...any) (stop func()) {
	if l.Logger == nil {
		return func() {}
	}
	if cause == nil {
		cause = errPending
	}
	stopped, first := make(chan struct{}), l.firstReport()
	var reporter sync.WaitGroup
	reporter.Go(func() {
		for wait := first; ; wait = Interval {
			select {
			case <-stopped:
				return
			case <-time.After(wait):
				l.Failed(ctx, message, cause, args...)
			}
		}
	})
	return func() {
		close(stopped)
		reporter.Wait()
	}
}

// firstReport returns how long [Loop.Pending] waits before its first report. If the loop is failing, the silence counts
// from the last warning, because the failures since then have not been logged.
func (l *Loop) firstReport() time.Duration {
	now := l.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failingSince.IsZero() {
		return Interval
	}
	return min(Interval, l.quietUntil.Add(Interval/2).Sub(now))
}

func (l *Loop) warn(ctx context.Context, message string, cause error, args []any) {
	if cause != nil {
		args = append(slices.Clip(args), "error", cause)
	}
	l.Logger.WarnContext(ctx, message, args...)
}
