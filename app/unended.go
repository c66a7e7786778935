package app

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// A transaction that is left without Commit or Rollback is garbage like any other value, unless it has locks on the
// stores: the client renews them for an hour, and others wait. Therefore it remembers where such a transaction locked
// its first key, which costs little beside the request, and writes a warning to the log when it has had locks for
// long. It looks for them when another transaction locks its first key, and when the client is closed.

// heldLong is how long a transaction has locks before it is reported, and how often is looked for such ones.
const heldLong = time.Minute

// sighting says when a transaction has locked its first key, and where.
type sighting struct {
	at       ports.Instant
	callers  [12]uintptr
	reported bool
}

// watch notes that a transaction has locked its first key, before it is among the holders, and reports others that have
// had locks for long.
func (c *Client) watch(t *Txn) {
	if c.settings.logger == nil {
		return
	}
	now := c.driver.Now()
	if !t.managed {
		s := &sighting{at: now}
		runtime.Callers(2, s.callers[:])
		t.locks.firstLock = s
	}
	if c.holders.due(now) {
		c.reportUnended(now)
	}
}

// reportUnended writes a warning for each transaction that has had locks for long and was not reported yet.
func (c *Client) reportUnended(now ports.Instant) {
	if c.settings.logger == nil {
		return
	}
	for _, t := range c.holders.unended(now) {
		s := t.locks.firstLock
		c.settings.logger.LogAttrs(context.Background(), slog.LevelWarn, "a transaction has locks and was not ended",
			slog.Uint64("start", uint64(t.start)), slog.Duration("locked for", now.Sub(s.at)),
			slog.String("locked at", s.place()))
	}
}

// due reports whether it is time to look for transactions that were not ended.
func (h *holders) due(now ports.Instant) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now < h.next {
		return false
	}
	h.next = now.Add(heldLong)
	return true
}

// unended returns the transactions that are to be reported, the oldest first.
func (h *holders) unended(now ports.Instant) []*Txn {
	h.mu.Lock()
	defer h.mu.Unlock()
	var old []*Txn
	for t := range h.all {
		if s := t.locks.firstLock; s != nil && !s.reported && now.Sub(s.at) >= heldLong {
			s.reported = true
			old = append(old, t)
		}
	}
	slices.SortFunc(old, func(a, b *Txn) int { return cmp.Compare(a.start, b.start) })
	return old
}

// place returns the line of the program that has called this package.
func (s *sighting) place() string {
	frames := runtime.CallersFrames(s.callers[:])
	for {
		f, more := frames.Next()
		if !more || !strings.HasPrefix(f.Function, "github.com/tikvx/tikvx/app.") {
			return fmt.Sprintf("%s:%d", f.File, f.Line)
		}
	}
}
