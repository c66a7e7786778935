package pd

import (
	"log/slog"
	"sync"
	"time"
)

// logDeduper detects log lines that were logged recently. While no leader is reachable, PD's client library logs the
// same lines several times a second for each server.
type logDeduper struct {
	mu sync.Mutex
	// logged has the time at which each line was last logged.
	logged map[logLine]time.Time
}

// logLine identifies a log line by its logger, message and formatted attributes.
type logLine struct {
	logger      *slog.Logger
	text, attrs string
}

const (
	repeatAfter = 10 * time.Second
	// maxLines limits the number of remembered lines.
	maxLines = 100
)

// isRepeat reports whether a line was logged less than repeatAfter ago, and remembers it if not.
func (r *logDeduper) isRepeat(l logLine, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if last, ok := r.logged[l]; ok && now.Sub(last) < repeatAfter {
		return true
	}
	if r.logged == nil || len(r.logged) == maxLines {
		r.logged = map[logLine]time.Time{}
	}
	r.logged[l] = now
	return false
}
