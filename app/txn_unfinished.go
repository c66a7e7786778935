package app

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// unfinishedAge is how long a transaction holds locks before it is reported as unfinished.
const unfinishedAge = time.Minute

// unfinishedWarning reports a transaction that keeps its locks, because it was dropped without Commit or Rollback, or
// because the function of Update hangs. The client goes on sending its heartbeats, and other transactions wait. The
// warning is a field of the machine that sends those heartbeats, so it needs no allocation and no timer.
type unfinishedWarning struct {
	// logger is nil if the client has none, or once the warning is logged.
	logger  *slog.Logger
	startTS ports.Timestamp
	// lockedAt and callers are the time and the call stack of the transaction's first lock.
	lockedAt ports.Instant
	callers  [12]uintptr
	due      ports.Instant
}

// init records the call stack of t's first lock, which is cheap compared with the request.
func (w *unfinishedWarning) init(t *Txn) {
	c := t.snapshot.client
	*w = unfinishedWarning{logger: c.settings.logger, startTS: t.startTS}
	if w.logger == nil {
		return
	}
	w.lockedAt = c.driver.Now()
	w.postpone(w.lockedAt)
	runtime.Callers(2, w.callers[:])
}

// postpone makes the warning due unfinishedAge after now.
func (w *unfinishedWarning) postpone(now ports.Instant) { w.due = now.Add(unfinishedAge) }

// logIfDue logs the warning, at most once.
func (w *unfinishedWarning) logIfDue(now ports.Instant) {
	if w.logger == nil || now < w.due {
		return
	}
	w.logger.LogAttrs(context.Background(), slog.LevelWarn, "a transaction has locks and was not ended",
		slog.Uint64("start", uint64(w.startTS)), slog.Duration("locked for", now.Sub(w.lockedAt)),
		slog.String("locked at", location(w.callers[:])))
	w.logger = nil
}

// location returns the file and line of the application's call into this package.
func location(callers []uintptr) string {
	frames := runtime.CallersFrames(callers)
	for {
		f, more := frames.Next()
		if !more || !strings.HasPrefix(f.Function, "github.com/tikvx/tikvx/app.") {
			return fmt.Sprintf("%s:%d", f.File, f.Line)
		}
	}
}
